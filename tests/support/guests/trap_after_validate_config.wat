;; Traps after it has accepted a configuration.
(func (export "cabi_post_aedile:maintenance/maintenance@0.1.0#validate-config") (param i32)
    (unreachable))
