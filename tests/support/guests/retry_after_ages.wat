;; Asks to be called again in half a billion years.
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (i32.store8 (i32.const 1024) (i32.const 1))
    (i64.store (i32.const 1040) (i64.const -1))
    (i32.const 1024))
