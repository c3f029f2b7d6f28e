;; grants: commands.put-kv
;; Stores another value in each tick, says that more is waiting, and that it did more
;; than anybody can add up.
(import "aedile:maintenance/commands@0.1.0" "put-kv" (func $put (param i32 i32 i32)))
(import "aedile:maintenance/job@0.1.0" "seed" (func $seed (result i64)))
(memory (export "memory") 4)
(data (i32.const 0) "aedile/kv/boundless-figures/x")
(data (i32.const 64) "\00\00\00\00\1d\00\00\00\80\00\00\00\08\00\00\00")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (i64.store (i32.const 128) (call $seed))
    (call $put (i32.const 64) (i32.const 1) (i32.const 2048))
    (i64.store (i32.const 1040) (i64.const -1))
    (i64.store (i32.const 1048) (i64.const -1))
    (i32.store8 (i32.const 1056) (i32.const 1))
    (i32.const 1024))
