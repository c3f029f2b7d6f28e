;; Has a memory of 64 bits beside its own, which only a component can.
(memory (export "memory") 4)
(memory $far i64 1)
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (drop (memory.grow $far (i64.const 0xffffffffffff)))
    (drop (memory.grow $far (i64.const 0x100000000)))
    (unreachable))
