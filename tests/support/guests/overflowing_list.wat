;; grants: storage.delete
;; Passes a list whose length in bytes is more than a number can hold.
(import "aedile:maintenance/storage@0.1.0" "delete" (func $delete (param i32 i32 i32)))
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (call $delete (i32.const 4096) (i32.const 0x20000001) (i32.const 2048)) (i32.const 1024))
