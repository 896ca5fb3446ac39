-- Adds a write to the stream of replication, and leaves nothing. Since Redis 7.2, WAIT covers only what the stream had at the last
-- write of its own connection.
-- KEYS: a key that is never stored.
redis.set_repl(redis.REPL_REPLICA)
-- A server that is out of memory refuses only the first write of a script, and only if that may need memory.
redis.call('DEL', KEYS[1])
redis.call('SET', KEYS[1], '')
return redis.call('DEL', KEYS[1])
