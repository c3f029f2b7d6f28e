;; Calls itself as its last act, for ever: neither a loop nor a deep stack.
(func $again (result i32) (return_call $again))
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32) (call $again))
