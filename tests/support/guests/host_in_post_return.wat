;; grants: commands.expire-reservations
;; Proposes a command after it has returned.
(import "aedile:maintenance/commands@0.1.0" "expire-reservations" (func $expire (param i32)))
(func (export "cabi_post_aedile:maintenance/maintenance@0.1.0#tick") (param i32)
    (call $expire (i32.const 2048)))
