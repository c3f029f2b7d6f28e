;; wit: export maintenance; => export maintenance; export extra;
;; wit: interface job { => interface extra { resource thing; } interface job {
;; Drops a handle that it never had.
(import "[export]aedile:maintenance/extra@0.1.0" "[resource-drop]thing" (func $drop (param i32)))
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (call $drop (i32.const 7)) (i32.const 1024))
