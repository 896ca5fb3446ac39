-- Uses clock.lua, fence.lua, queue.lua and shared.lua, which run before this.
-- Makes the lease of this token's share of the lock last for at least this long.
-- KEYS: the first six of shared_acquire.lua, or only the lock if the slot is half moved.
-- ARGV: those of renew.lua, then the share.  Returns the same as renew.lua.
local member = holder(ARGV[#ARGV], ARGV[1])
local before = ends_of(KEYS[1], member)
if not before then
  return -2
end
local ends = math.max(lease_end(ARGV[2]), ARGV[3] == 'reset' and 0 or before)
renew_lease(KEYS[1], KEYS[6], member, ends)
local fence = ARGV[3] == 'confirm' and redis.pcall('HGET', KEYS[6], member)
return type(fence) == 'string' and fence or left_until(ends)
