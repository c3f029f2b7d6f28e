;; Copies half of its memory over the other half, for ever.
(memory (export "memory") 200)
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (loop $again
        (memory.copy (i32.const 0) (i32.const 6553600) (i32.const 6553600))
        (br $again))
    (unreachable))
