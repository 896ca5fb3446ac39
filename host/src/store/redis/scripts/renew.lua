-- Uses extend_fence_ttl.lua, which runs before this.
-- Makes the lease of the lock last for at least this long, if this token holds it.
-- KEYS: the lock, its fence unless the slot is half moved.
-- ARGV: the token, the lease in ms or '' for no end, and optionally 'reset' to shorten a longer lease, or 'confirm'.
-- Returns the remaining time in ms, -1 for a lock without lease, -2 if the token does not hold the lock. A confirmation returns
-- the holder's fence as text instead, if that is known.
local confirmed = ARGV[3] == 'confirm' and redis.call('MGET', KEYS[1], KEYS[2])
if (confirmed and confirmed[1] or redis.call('GET', KEYS[1])) ~= ARGV[1] then
  return -2
end
local lease, left = tonumber(ARGV[2]), redis.call('PTTL', KEYS[1])
if not lease then
  for _, key in ipairs(KEYS) do
    redis.call('PERSIST', key)
  end
  left = -1
elseif ARGV[3] == 'reset' or left >= 0 and left <= lease then
  redis.call('PEXPIRE', KEYS[1], ARGV[2])
  -- A grant has just stored its fence, for long enough unless the lease is long.
  if not confirmed or lease > 100000 then
    extend_fence_ttl(KEYS[2], lease)
  end
  left = lease
end
return confirmed and confirmed[2] and string.match(confirmed[2], '^[1-9]%d*') or left
