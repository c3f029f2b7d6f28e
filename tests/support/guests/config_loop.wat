;; Asks for its configuration for ever, each time into the same memory.
(import "aedile:maintenance/job@0.1.0" "config" (func $config (param i32)))
(memory (export "memory") 32)
(func (export "cabi_realloc") (param i32 i32 i32 i32) (result i32) (i32.const 65536))
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (loop $again (call $config (i32.const 2048)) (br $again)) (unreachable))
