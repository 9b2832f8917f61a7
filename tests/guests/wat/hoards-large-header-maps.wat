;; why: what the host keeps for a guest is bounded in bytes
;; expect: memory
;; says: that it does not send
(import "wasi:http/types@0.2.12" "[constructor]fields" (func $fields (result i32)))
(import "wasi:http/types@0.2.12" "[method]fields.append" (func $append (param i32 i32 i32 i32 i32 i32)))
(data (i32.const 1024) "x")
(func $main (result i32) (local $f i32) (local $n i32)
  (drop (memory.grow (i32.const 64)))
  (memory.fill (i32.const 131072) (i32.const 65) (i32.const 3000000))
  (loop $l
    (local.set $f (call $fields))
    (call $append (local.get $f) (i32.const 1024) (i32.const 1) (i32.const 131072) (i32.const 65000) (i32.const 256))
    (local.set $n (i32.add (local.get $n) (i32.const 1)))
    (br_if $l (i32.lt_u (local.get $n) (i32.const 4000))))
  (call $ok))
