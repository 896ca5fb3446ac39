-- Uses extend_fence_ttl.lua, which runs before this.
-- Extends the lease of the lock if this token holds it.
-- KEYS: as for renew.lua.  ARGV: the token, the time to add in ms.
-- Returns the remaining time in ms, -1 for a lock without lease, -2 if the token does not hold the lock.
if redis.call('GET', KEYS[1]) ~= ARGV[1] then
  return -2
end
local left = redis.call('PTTL', KEYS[1])
if left < 0 then
  return -1
end
local longer = left + tonumber(ARGV[2])
-- Without '%.0f', a number of this size may get an exponent.
redis.call('PEXPIRE', KEYS[1], string.format('%.0f', longer))
extend_fence_ttl(KEYS[2], longer)
return longer
