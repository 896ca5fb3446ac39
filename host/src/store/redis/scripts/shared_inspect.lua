-- Uses clock.lua, fence.lua, queue.lua, shared.lua and inspect_common.lua, which run before this.
-- Reads the holders of the lock, without their tokens.
-- KEYS: the first six of shared_acquire.lua.  ARGV: the maximum number of holders to return.
-- Returns {} if the lock is free, else the values of inspect_common.lua, with the holders whose leases end first.
local now = string.format('(%.0f', millis())
local count = redis.call('ZCOUNT', KEYS[1], now, '+inf')
if count == 0 then
  return {}
end
local info = lock_info(KEYS[2], KEYS[3], count)
local holders = redis.call('ZRANGEBYSCORE', KEYS[1], now, '+inf', 'WITHSCORES', 'LIMIT', '0', ARGV[1])
for at = 1, #holders, 2 do
  local member = holders[at]
  local fence = redis.pcall('HGET', KEYS[6], member)
  local left = left_until(tonumber(holders[at + 1]))
  add_holder(info, string.sub(member, 1, 1), string.sub(member, 3), left, type(fence) == 'string' and fence or '')
end
return info
