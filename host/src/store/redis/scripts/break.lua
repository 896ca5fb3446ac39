-- Uses clock.lua, fence.lua and queue.lua, which run before this.
-- Takes the lock away from a given holder, if that still has it, and grants it to the next waiter.
-- KEYS: the lock, its fence, its queue, its live clients, the prefix of its channels.
-- ARGV: the digest of the holder's token, PUBLISH or SPUBLISH.
-- Returns {1, fence up to which all are stale, 1 if the lock is held again or else 0}, {0} if it was free, {2} if it has another
-- holder; followed by the reason if waiters could not be notified.
local seen = ARGV[1]
local holder = redis.call('GET', KEYS[1])
local last, notes = read_fence(KEYS[2])
if not last then
  return notes
end
if not holder or redis.sha1hex(holder) ~= seen then
  -- A repetition after a lost reply.
  if is_noted(notes, '~', seen) then
    -- A later holder has the last fence.
    return {1, tonumber(last) - (holder and 1 or 0), holder and 1 or 0}
  end
  return {holder and 2 or 0}
end

-- The lock is deleted first: a server that is out of memory refuses only the first write of a script, and never this one.
redis.call('DEL', KEYS[1])
local stale = next_fence(tonumber(last))
notes = with_note(notes, '~', seen)
-- An attempt of the holder may still be in transit, and must find that it comes too late. A token with other characters cannot be
-- noted, and is not from this library.
if string.find(holder, '^[!-~]+$') then
  notes = with_pinned_note(with_note(notes, '!', holder), holder)
end
local announced, given, why = hand_on_if_possible(KEYS[1], KEYS[3], KEYS[4], KEYS[5], ARGV[2], stale)
redis.call('SET', KEYS[2], digits(announced) .. notes, 'PX', digits(RETENTION))
return {1, stale, given and 1 or 0, why}
