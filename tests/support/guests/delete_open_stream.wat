;; grants: commands.delete-stream
;; Deletes a stream that is open. Reports the answer.
(import "aedile:maintenance/commands@0.1.0" "delete-stream" (func $command (param i32 i32 i32)))
(memory (export "memory") 4)
(data (i32.const 0) "\00\00\00\00\00\00\00\00\01\00\00\00\00\00\00\00")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32) (local $answer i32)
    (call $command (i32.const 0) (i32.const 1) (i32.const 2048))
    (local.set $answer (i32.load (i32.const 2052)))
    (i64.store (i32.const 1032) (i64.load offset=4 (local.get $answer)))
    (i64.store (i32.const 1040) (i64.load8_u (local.get $answer)))
    (i32.const 1024))
