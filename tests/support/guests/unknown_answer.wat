;; Returns neither a report nor a failure.
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (i32.store8 (i32.const 1024) (i32.const 7)) (i32.const 1024))
