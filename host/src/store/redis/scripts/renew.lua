-- Uses extend_fence_ttl.lua, which runs before this.
-- Renews the lease of the lock if this token holds it.
-- KEYS: the lock, its fence unless the slot is half moved.  ARGV: the token, the lease in ms, or '' for no end.
-- Returns the remaining time in ms, -1 for a lock without lease, -2 if the token does not hold the lock.
if redis.call('GET', KEYS[1]) ~= ARGV[1] then
  return -2
end
if ARGV[2] == '' then
  for _, key in ipairs(KEYS) do
    redis.call('PERSIST', key)
  end
  return -1
end
redis.call('PEXPIRE', KEYS[1], ARGV[2])
extend_fence_ttl(KEYS[2], ARGV[2])
return tonumber(ARGV[2])
