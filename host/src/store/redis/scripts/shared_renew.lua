-- Uses clock.lua, fence.lua, queue.lua and shared.lua, which run before this.
-- Renews the lease of this token's share of the lock.
-- KEYS: as for shared_acquire.lua, or only the lock if the slot is half moved.
-- ARGV: the token, the lease in ms, or '' for no end, the share.  Returns the same as renew.lua.
local member = holder(ARGV[3], ARGV[1])
if not ends_of(KEYS[1], member) then
  return -2
end
local ends = lease_end(ARGV[2])
renew_lease(KEYS[1], KEYS[6], member, ends)
return left_until(ends)
