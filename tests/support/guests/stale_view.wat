;; grants: storage.delete, commands.clean-destroyed
;; Deletes an object, cleans its mark, and deletes it again, since the view of this
;; tick still names it. Reports the last answer.
(import "aedile:maintenance/storage@0.1.0" "delete" (func $delete (param i32 i32 i32)))
(import "aedile:maintenance/commands@0.1.0" "clean-destroyed" (func $clean (param i32 i32 i32)))
(memory (export "memory") 4)
(data (i32.const 0) "\01")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32) (local $outcome i32)
    (call $delete (i32.const 0) (i32.const 1) (i32.const 2048))
    (call $clean (i32.const 0) (i32.const 1) (i32.const 2048))
    (call $delete (i32.const 0) (i32.const 1) (i32.const 2048))
    (local.set $outcome (i32.load (i32.const 2052)))
    (i64.store (i32.const 1040) (i64.load8_u (local.get $outcome)))
    (i64.store (i32.const 1048) (i64.load8_u offset=4 (local.get $outcome)))
    (i32.const 1024))
