;; The component around the timed probe. `probe.rs` supplies the manifest and the code.
(component
    (@custom "aedile:manifest" (;manifest;))
    (import "aedile:maintenance/run@0.1.0" (instance $run
        (export "input" (func (result (option string))))))
    (import "aedile:maintenance/job@0.1.0" (instance $job
        (export "config" (func (result string)))
        (export "epoch" (func (result u64)))
        (export "now" (func (result s64)))))
    (;common;)
    (core module $probe (;code;))
    (core instance $probe (instantiate $probe (with "host" (instance
        (export "memory" (memory $memory))
        (export "input" (func $input))
        (export "config" (func $config))
        (export "epoch" (func $epoch))
        (export "now" (func $now))
        (export "log" (func $log))
        (export "get" (func $get))
        (export "put" (func $put))
        (export "timer" (func $timer))
        (export "block" (func $block))))))
    (;exports;))
