;; grants: commands.put-kv
;; Stores a thousand values that are all the same mebibyte.
(import "aedile:maintenance/commands@0.1.0" "put-kv" (func $put (param i32 i32 i32)))
(memory (export "memory") 64)
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32) (local $at i32)
    (local.set $at (i32.const 65536))
    (loop $again
        (i32.store offset=8 (local.get $at) (i32.const 1048576))
        (i32.store offset=12 (local.get $at) (i32.const 1048576))
        (local.set $at (i32.add (local.get $at) (i32.const 16)))
        (br_if $again (i32.lt_u (local.get $at) (i32.const 81536))))
    (call $put (i32.const 65536) (i32.const 1000) (i32.const 2048))
    (i32.const 1024))
