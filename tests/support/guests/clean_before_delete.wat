;; grants: commands.clean-destroyed
;; Cleans the mark of an object whose bytes are still there. Reports the answer.
(import "aedile:maintenance/commands@0.1.0" "clean-destroyed" (func $command (param i32 i32 i32)))
(memory (export "memory") 4)
(data (i32.const 0) "\01")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32) (local $answer i32)
    (call $command (i32.const 0) (i32.const 1) (i32.const 2048))
    (local.set $answer (i32.load (i32.const 2052)))
    (i64.store (i32.const 1032) (i64.load offset=4 (local.get $answer)))
    (i64.store (i32.const 1040) (i64.load8_u (local.get $answer)))
    (i32.const 1024))
