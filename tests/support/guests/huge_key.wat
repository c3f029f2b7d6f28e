;; grants: state
;; Asks for the value of a key of two mebibytes.
(import "aedile:maintenance/state@0.1.0" "kv-get" (func $get (param i32 i32 i32)))
(memory (export "memory") 64)
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (call $get (i32.const 4096) (i32.const 2097152) (i32.const 2048)) (i32.const 1024))
