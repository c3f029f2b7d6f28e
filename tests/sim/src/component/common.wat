;; Imports, memory and lowered functions. The component has already imported `$run` and `$job`.
(import "aedile:maintenance/logging@0.1.0" (instance $logging
    (type $levels (enum "debug" "info" "warn" "error"))
    (export "level" (type $level (eq $levels)))
    (export "log" (func (param "level" $level) (param "message" string)))))
(import "aedile:maintenance/state@0.1.0" (instance $state
    (export "kv-get" (func (param "key" string) (result (option (list u8)))))))
(import "aedile:maintenance/commands@0.1.0" (instance $commands
    (type $puts (record (field "key" string) (field "value" (list u8))))
    (export "put" (type $put (eq $puts)))
    (type $answers (variant (case "applied") (case "redundant") (case "rejected" string) (case "unknown")))
    (export "answer" (type $answer (eq $answers)))
    (type $errors (variant (case "invalid-argument" string) (case "unavailable" string)))
    (export "host-error" (type $error (eq $errors)))
    (export "put-kv" (func (param "entries" (list $put)) (result (result (list $answer) (error $error)))))))
(import "wasi:io/poll@0.2.0" (instance $poll
    (export "pollable" (type $pollable (sub resource)))
    (export "[method]pollable.block" (func (param "self" (borrow $pollable))))))
(alias export $poll "pollable" (type $pollable))
(import "wasi:clocks/monotonic-clock@0.2.0" (instance $clock
    (export "pollable" (type $timer (eq $pollable)))
    (export "subscribe-duration" (func (param "when" u64) (result (own $timer))))))

(core module $heap
    (memory (export "memory") 4)
    (global $top (mut i32) (i32.const 65536))
    (func (export "realloc") (param i32 i32 i32 i32) (result i32) (local $at i32)
        (local.set $at (i32.and (i32.add (global.get $top) (i32.const 15)) (i32.const -16)))
        (global.set $top (i32.add (local.get $at) (local.get 3)))
        (local.get $at)))
(core instance $heap (instantiate $heap))
(alias core export $heap "memory" (core memory $memory))
(alias core export $heap "realloc" (core func $realloc))

(core func $input (canon lower (func $run "input") (memory $memory) (realloc $realloc)))
(core func $config (canon lower (func $job "config") (memory $memory) (realloc $realloc)))
(core func $epoch (canon lower (func $job "epoch")))
(core func $now (canon lower (func $job "now")))
(core func $log (canon lower (func $logging "log") (memory $memory)))
(core func $get (canon lower (func $state "kv-get") (memory $memory) (realloc $realloc)))
(core func $put (canon lower (func $commands "put-kv") (memory $memory) (realloc $realloc)))
(core func $timer (canon lower (func $clock "subscribe-duration")))
(core func $block (canon lower (func $poll "[method]pollable.block")))
