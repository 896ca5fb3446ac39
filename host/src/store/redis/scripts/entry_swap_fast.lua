-- The usual case of entry_swap.lua, which runs after this: the entry is exactly as it was read, has no claim to void, and keeps its expiry.
-- It comes before the shared functions for the same reason as entry_fill_fast.lua.
local stored = redis.call('GET', KEYS[1])
if stored == ARGV[1] and (not ARGV[4] or ARGV[4] == 'exact' and ARGV[5] == 'keep') then
  redis.call('SET', KEYS[1], ARGV[2], 'KEEPTTL')
  return 1
end

