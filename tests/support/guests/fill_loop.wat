;; Fills its memory, for ever.
(memory (export "memory") 200)
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (loop $again
        (memory.fill (i32.const 0) (i32.const 7) (i32.const 13107200))
        (br $again))
    (unreachable))
