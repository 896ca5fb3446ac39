;; A plugin with exceptions and objects. The tests put their code in the place of the word in capitals.
(component
  (import "bellwether:sync/lock@1.4.0" (instance $locks
    (export "extension" (type $extension (sub resource)))
    (export "lock" (type $lock (sub resource)))
    (export "guard" (type $guard (sub resource)))
    (type $wait-type (variant (case "none") (case "up-to" u64) (case "forever")))
    (export "wait" (type $wait (eq $wait-type)))
    (type $expiry-type (variant (case "default") (case "never") (case "after" u64)))
    (export "expiry" (type $expiry (eq $expiry-type)))
    (type $error-kind-type (enum "invalid" "denied" "limit" "unavailable" "not-held" "stage" "corrupt"))
    (export "error-kind" (type $error-kind (eq $error-kind-type)))
    (type $error-type (record (field "kind" $error-kind) (field "message" string) (field "transient" bool) (field "may-have-happened" bool)))
    (export "error" (type $error (eq $error-type)))
    (type $semaphore-type (record (field "name" string) (field "permits" u32)))
    (export "semaphore" (type $semaphore (eq $semaphore-type)))
    (type $target-type (variant (case "one" string) (case "all" (list string)) (case "read" string) (case "write" string)
      (case "permit" $semaphore)))
    (export "target" (type $target (eq $target-type)))
    (type $lock-class-type (record (field "name" string) (field "note" (option string))))
    (export "lock-class" (type $lock-class (eq $lock-class-type)))
    (type $options-type (record (field "lease" $expiry) (field "renew" (option bool)) (field "fair" (option bool))
      (field "quorum" (option bool)) (field "retry" (option u64)) (field "lock-class" (option $lock-class))
      (field "extension" (option (borrow $extension)))))
    (export "options" (type $options (eq $options-type)))
    (export "[static]lock.open" (func (param "target" $target) (param "options" $options) (result (result (own $lock) (error $error)))))
    (export "[method]lock.acquire"
      (func (param "self" (borrow $lock)) (param "wait" $wait) (result (result (option (own $guard)) (error $error)))))))

  (core module $data
    (memory (export "memory") 1)
    ;; The arguments of `open`: the name at 256, and default options.
    (data (i32.const 4) "\00\01\00\00\03") (data (i32.const 256) "job")
    ;; Only the text of an error would need memory.
    (func (export "realloc") (param i32 i32 i32 i32) (result i32) unreachable))
  (core instance $data (instantiate $data))
  (alias core export $data "memory" (core memory $memory))
  (alias core export $data "realloc" (core func $realloc))
  (core func $open (canon lower (func $locks "[static]lock.open") (memory $memory) (realloc $realloc)))
  (core func $acquire (canon lower (func $locks "[method]lock.acquire") (memory $memory) (realloc $realloc)))

  (core module $code
    (type $bytes (array (mut i8)))
    (type $node (struct (field $next (mut anyref)) (field (ref $bytes))))
    (import "" "memory" (memory 1))
    (import "" "open" (func $open (param i32 i32)))
    (import "" "acquire" (func $acquire (param i32 i32 i64 i32)))
    (tag $failure (param i32))
    (func $hold
      (call $open (i32.const 0) (i32.const 512))
      (call $acquire (i32.load (i32.const 516)) (i32.const 2) (i64.const 0) (i32.const 512)))
    (func $fail (param i32) (throw $failure (local.get 0)))
    (func $kibibyte (param anyref) (result (ref $node))
      (struct.new $node (local.get 0) (array.new_default $bytes (i32.const 1024))))
    (func $run (export "run") (param $n i32) (result i32) (local $last (ref null $node)) CODE))
  (core instance $code (instantiate $code
    (with "" (instance (export "memory" (memory $memory)) (export "open" (func $open)) (export "acquire" (func $acquire))))))
  (func (export "run") (param "n" u32) (result u32) (canon lift (core func $code "run"))))
