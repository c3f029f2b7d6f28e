;; grants: storage.delete
;; Deletes an object that is reserved, although a mark names it. Reports the answer.
(import "aedile:maintenance/storage@0.1.0" "delete" (func $delete (param i32 i32 i32)))
(memory (export "memory") 4)
(data (i32.const 0) "\03")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32) (local $outcome i32)
    (call $delete (i32.const 0) (i32.const 1) (i32.const 2048))
    (local.set $outcome (i32.load (i32.const 2052)))
    (i64.store (i32.const 1032) (i64.load offset=8 (local.get $outcome)))
    (i64.store (i32.const 1040) (i64.load8_u (local.get $outcome)))
    (i64.store (i32.const 1048) (i64.load8_u offset=4 (local.get $outcome)))
    (i32.const 1024))
