-- Uses clock.lua, fence.lua, queue.lua and shared.lua, which run before this.
-- Takes the lock away from a given holder, if that still has it, and grants it to as many waiters as there is room for.
-- KEYS: the first six of shared_acquire.lua.  ARGV: as for break.lua.  Returns the same as that; 1 if a waiter got the lock.
local seen, publish = ARGV[1], ARGV[2]
local last, notes = read_fence(KEYS[2])
if not last then
  return notes
end
drop_ended(KEYS[1], KEYS[6])
local member
local members = redis.call('ZRANGE', KEYS[1], '0', '-1')
for _, other in ipairs(members) do
  if redis.sha1hex(string.sub(other, 3)) == seen then
    member = other
    break
  end
end
if not member then
  -- A repetition after a lost reply.
  if is_noted(notes, '~', seen) then
    return {1, tonumber(last), 0}
  end
  return {#members > 0 and 2 or 0}
end

remove_holder(KEYS[1], KEYS[6], member)
local stale = next_fence(tonumber(last))
-- As in break.lua.
notes = with_note(notes, '~', seen)
local token = string.sub(member, 3)
if string.find(token, '^[!-~]+$') then
  notes = with_pinned_note(with_note(notes, '!', token), token)
end
local announced, given, why = hand_out_if_possible(KEYS[1], KEYS[6], KEYS[3], KEYS[4], KEYS[5], publish, stale)
redis.call('SET', KEYS[2], digits(announced) .. notes, 'PX', digits(RETENTION))
return {1, stale, given and 1 or 0, why}
