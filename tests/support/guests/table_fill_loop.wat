;; Fills a table, then copies it over itself, for ever.
(table $elements 90000 funcref)
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (loop $again
        (table.fill $elements (i32.const 0) (ref.null func) (i32.const 90000))
        (table.copy $elements $elements (i32.const 1) (i32.const 0) (i32.const 89999))
        (br $again))
    (unreachable))
