;; A job that counts its successful ticks in a key, and asks a file how each tick ends.
;; `probe.rs` supplies the manifest and the version. For a job that never asks for its run, it
;; removes the lines that end in "run".
(component
    (@custom "aedile:manifest" (;manifest;))
    (import "aedile:maintenance/types@0.1.0" (instance $types
        (type $kinds (enum "invalid-argument" "unavailable" "timeout" "denied" "limit-exceeded" "not-found"
            "not-configured" "unsupported" "unlisted-origin" "response-too-large"
            "key-outside-prefix" "versioning-off"))
        (export "error-kind" (type $kind (eq $kinds)))
        (type $errors (record (field "kind" $kind) (field "message" string)))
        (export "call-error" (type (eq $errors)))))
    (alias export $types "call-error" (type $call-error))
    (import "aedile:maintenance/run@0.1.0" (instance $run
        (export "call-error" (type $error (eq $call-error))) ;; run
        (type $triggers (enum "schedule" "request" "pass")) ;; run
        (export "trigger" (type $trigger (eq $triggers))) ;; run
        (type $infos (record (field "id" string) (field "trigger" $trigger) (field "scheduled-at" (option s64)))) ;; run
        (export "info" (type $info (eq $infos))) ;; run
        (export "current" (func (result (result $info (error $error))))) ;; run
        (export "input" (func (result (option string))))))
    (import "aedile:maintenance/job@0.1.0" (instance $job
        (export "plugin" (func (result string)))
        (export "config" (func (result string)))
        (export "epoch" (func (result u64)))
        (export "now" (func (result s64)))))
    (import "aedile:maintenance/bucket@0.1.0" (instance $bucket
        (export "call-error" (type $error (eq $call-error)))
        (export "get" (func (param "key" string) (param "offset" u64) (param "length" u32)
            (result (result (option (list u8)) (error $error)))))))
    (;common;)
    (core func $current (canon lower (func $run "current") (memory $memory) (realloc $realloc))) ;; run
    (core func $plugin (canon lower (func $job "plugin") (memory $memory) (realloc $realloc)))
    (core func $read (canon lower (func $bucket "get") (memory $memory) (realloc $realloc)))

    ;; Memory: constants from 0, a key at 256, its value at 512, their entry at 768, the tick's
    ;; result at 1024, a call's result at 2048, and a line at 3072.
    (core module $probe
        (import "host" "memory" (memory 4))
        (import "host" "current" (func $current (param i32))) ;; run
        (import "host" "plugin" (func $plugin (param i32)))
        (import "host" "read" (func $read (param i32 i32 i64 i32 i32)))
        (import "host" "input" (func $input (param i32)))
        (import "host" "config" (func $config (param i32)))
        (import "host" "epoch" (func $epoch (result i64)))
        (import "host" "log" (func $log (param i32 i32 i32)))
        (import "host" "get" (func $get (param i32 i32 i32)))
        (import "host" "put" (func $put (param i32 i32 i32)))
        (import "host" "timer" (func $timer (param i64) (result i32)))
        (import "host" "block" (func $block (param i32)))
        (data (i32.const 0) "service")
        (data (i32.const 32) "/count")
        (data (i32.const 256) "aedile/kv/")
        (data (i32.const 3072) "probe:")
        (global $cursor (mut i32) (i32.const 3078))

        (func $byte (param $byte i32)
            (i32.store8 (global.get $cursor) (local.get $byte))
            (global.set $cursor (i32.add (global.get $cursor) (i32.const 1))))
        (func $digits (param $number i64)
            (if (i64.ge_u (local.get $number) (i64.const 10))
                (then (call $digits (i64.div_u (local.get $number) (i64.const 10)))))
            (call $byte (i32.add (i32.const 48) (i32.wrap_i64 (i64.rem_u (local.get $number) (i64.const 10))))))
        ;; Each of these two adds a field to the line.
        (func $number (param $number i64)
            (call $digits (local.get $number))
            (call $byte (i32.const 124)))
        (func $text (param $string i32)
            (memory.copy (global.get $cursor) (i32.load (local.get $string)) (i32.load offset=4 (local.get $string)))
            (global.set $cursor (i32.add (global.get $cursor) (i32.load offset=4 (local.get $string))))
            (call $byte (i32.const 124)))
        ;; Ends the line with the plugin, its version and the letter of the stage, and logs it.
        (func $say (param $stage i32)
            (call $plugin (i32.const 2048))
            (call $text (i32.const 2048))
            (call $number (i64.const (;version;)))
            (call $byte (local.get $stage))
            (call $log (i32.const 1) (i32.const 3072) (i32.sub (global.get $cursor) (i32.const 3072)))
            (global.set $cursor (i32.const 3078)))

        ;; Builds the counter's key, and returns its length.
        (func $key (result i32) (local $length i32)
            (call $plugin (i32.const 2048))
            (local.set $length (i32.load (i32.const 2052)))
            (memory.copy (i32.const 266) (i32.load (i32.const 2048)) (local.get $length))
            (memory.copy (i32.add (i32.const 266) (local.get $length)) (i32.const 32) (i32.const 6))
            (i32.add (local.get $length) (i32.const 16)))
        ;; Returns whether the answer was `applied` or `redundant`.
        (func $write (param $value i64) (result i32)
            (i64.store (i32.const 512) (local.get $value))
            (i32.store (i32.const 768) (i32.const 256))
            (i32.store (i32.const 772) (call $key))
            (i32.store (i32.const 776) (i32.const 512))
            (i32.store (i32.const 780) (i32.const 8))
            (call $put (i32.const 768) (i32.const 1) (i32.const 2048))
            (if (i32.load8_u (i32.const 2048)) (then (return (i32.const 0))))
            (i32.lt_u (i32.load8_u (i32.load (i32.const 2052))) (i32.const 2)))

        ;; Logs the run that `current` has returned.
        (func $say_run
            (call $text (i32.const 2056))
            (call $number (i64.load8_u (i32.const 2064)))
            (if (i32.load8_u (i32.const 2072)) (then (call $number (i64.load (i32.const 2080)))))
            (call $say (i32.const 114)))
        ;; Ends the tick. The codes are those of `End`.
        (func $end (param $code i32) (param $delay i64) (result i32)
            (call $number (i64.extend_i32_u (local.get $code)))
            (call $number (local.get $delay))
            (call $say (i32.const 101))
            (if (i32.eq (local.get $code) (i32.const 4)) (then unreachable))
            (if (i32.eq (local.get $code) (i32.const 5)) (then (drop (memory.grow (i32.const 2048))) unreachable))
            (if (i32.ge_u (local.get $code) (i32.const 6)) (then
                (i64.store (i32.const 1040) (i64.extend_i32_u (i32.eq (local.get $code) (i32.const 8))))
                (i64.store (i32.const 1048) (i64.extend_i32_u (i32.ge_u (local.get $code) (i32.const 7))))
                (return (i32.const 1024))))
            (if (i32.lt_u (local.get $code) (i32.const 2))
                (then
                    (i64.store (i32.const 1040) (i64.const 1))
                    (i32.store8 (i32.const 1056) (local.get $code)))
                (else
                    (i32.store8 (i32.const 1024) (i32.const 1))
                    (i32.store8 (i32.const 1032) (i32.eq (local.get $code) (i32.const 3)))
                    (i64.store (i32.const 1040) (i64.mul (local.get $delay) (i64.const 1000)))))
            (i32.const 1024))
        (func $retry (result i32) (call $end (i32.const 2) (i64.const 0)))

        (func (export "validate-config") (param i32 i32) (result i32) (i32.const 1024))
        (func (export "tick") (result i32) (local $count i64) (local $reply i32)
            ;; A preflight always succeeds.
            (if (i64.eqz (call $epoch)) (then (return (i32.const 1024))))
            (call $config (i32.const 2048))
            (call $text (i32.const 2048))
            (call $input (i32.const 2048))
            (if (i32.load8_u (i32.const 2048)) (then (call $text (i32.const 2052))))
            (call $say (i32.const 98))

            (call $get (i32.const 256) (call $key) (i32.const 2048))
            (if (i32.load8_u (i32.const 2048)) (then (local.set $count (i64.load (i32.load (i32.const 2052))))))
            (local.set $count (i64.add (local.get $count) (i64.const 1)))
            (call $current (i32.const 2048)) ;; run
            (if (i32.load8_u (i32.const 2048)) (then (return (call $retry))) (else (call $say_run))) ;; run
            (if (i32.const (;is_broken;)) (then (return (call $end (i32.const 4) (i64.const 0)))))

            (call $read (i32.const 0) (i32.const 7) (i64.const 0) (i32.const 3) (i32.const 2048))
            (if (i32.load8_u (i32.const 2048)) (then (return (call $retry))))
            (local.set $reply (i32.load (i32.const 2056)))
            (if (i32.load8_u offset=2 (local.get $reply)) (then
                (call $block (call $timer (i64.mul (i64.load8_u offset=2 (local.get $reply)) (i64.const 1000000000))))))
            (if (i32.lt_u (i32.load8_u (local.get $reply)) (i32.const 2)) (then
                (if (i32.eqz (call $write (local.get $count))) (then (return (call $retry))))
                (call $number (local.get $count))
                (call $say (i32.const 99))))
            (call $end (i32.load8_u (local.get $reply)) (i64.load8_u offset=1 (local.get $reply)))))
    (core instance $probe (instantiate $probe (with "host" (instance
        (export "memory" (memory $memory))
        (export "current" (func $current)) ;; run
        (export "plugin" (func $plugin))
        (export "read" (func $read))
        (export "input" (func $input))
        (export "config" (func $config))
        (export "epoch" (func $epoch))
        (export "log" (func $log))
        (export "get" (func $get))
        (export "put" (func $put))
        (export "timer" (func $timer))
        (export "block" (func $block))))))
    (;exports;))
