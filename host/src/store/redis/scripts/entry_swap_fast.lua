-- The usual case of entry_swap.lua, which runs after this: the entry is exactly as it was read, has no claim, and keeps its expiry.
-- It comes before the shared functions for the same reason as entry_fill_fast.lua.
local stored = redis.call('GET', KEYS[1])
if not ARGV[4] and stored == ARGV[1] then
  redis.call('SET', KEYS[1], ARGV[2], 'KEEPTTL')
  return 1
end

