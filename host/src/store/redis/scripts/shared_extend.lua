-- Uses clock.lua, fence.lua, queue.lua and shared.lua, which run before this.
-- Extends the lease of this token's share of the lock.
-- KEYS: as for shared_renew.lua.  ARGV: the token, the time to add in ms, the share.  Returns the same as extend.lua.
local member = holder(ARGV[3], ARGV[1])
local ends = ends_of(KEYS[1], member)
if not ends then
  return -2
end
if ends < NEVER then
  ends = math.min(ends + tonumber(ARGV[2]), NEVER - 1)
  renew_lease(KEYS[1], KEYS[6], member, ends)
end
return left_until(ends)
