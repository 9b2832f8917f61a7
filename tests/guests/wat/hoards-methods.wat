;; why: what the host keeps for a guest is bounded in bytes
;; expect: memory
;; says: that it does not send
(import "wasi:http/types@0.2.12" "[constructor]fields" (func $fields (result i32)))
(import "wasi:http/types@0.2.12" "[constructor]outgoing-request" (func $request (param i32) (result i32)))
(import "wasi:http/types@0.2.12" "[method]outgoing-request.set-method" (func $method (param i32 i32 i32 i32) (result i32)))
(func $main (result i32) (local $r i32) (local $n i32)
  (drop (memory.grow (i32.const 64)))
  (memory.fill (i32.const 131072) (i32.const 65) (i32.const 3000000))
  (loop $l
    (local.set $r (call $request (call $fields)))
    (drop (call $method (local.get $r) (i32.const 9) (i32.const 131072) (i32.const 3000000)))
    (local.set $n (i32.add (local.get $n) (i32.const 1)))
    (br_if $l (i32.lt_u (local.get $n) (i32.const 2000))))
  (call $ok))
