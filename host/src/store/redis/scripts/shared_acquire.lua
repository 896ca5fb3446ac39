-- Uses clock.lua, fence.lua, queue.lua and shared.lua, which run before this.
-- Takes a share of the lock if there is room and no one waits for it, or if this token has one already. If it cannot have one, it
-- can take a place in the queue.
-- KEYS and ARGV: all those of acquire.lua, with the fences of the holders before the rivals, and then the share.
-- Returns the same as acquire.lua; with {0, …} the time until the first lease ends.
local token, lease, place, joins, publish, share = ARGV[1], ARGV[2], ARGV[4], ARGV[5] == 'join', ARGV[7], ARGV[8]
local last, notes = read_fence(KEYS[2])
if not last then
  return notes
end
drop_ended(KEYS[1], KEYS[6])
local member, fence = holder(share, token), tonumber(last)
local ends = ends_of(KEYS[1], member)
if not ends then
  -- The attempt comes too late, as in acquire.lua.
  if is_settled(notes, token) then
    return {2}
  end
  local first, is_barred = first_place(KEYS[3], KEYS[4], 0), has_rival(KEYS[7], KEYS[8])
  if is_barred or first and first ~= place or not fits(KEYS[1], share) then
    if joins then
      join(KEYS[3], KEYS[4], place)
    end
    if is_barred then
      return {0, RIVAL_POLL, fence}
    end
    -- A lease that ended, or a place that was lost, may have made room. Nothing else would notify the waiters.
    local given = hand_out(KEYS[1], KEYS[6], KEYS[3], KEYS[4], KEYS[5], publish, fence)
    if given ~= fence then
      redis.call('SET', KEYS[2], digits(given) .. notes, 'PX', digits(RETENTION))
    end
    return {0, first_end(KEYS[1]), fence}
  end
end
-- A holder keeps its fence, because its guard may have it already.
local own = ends and tonumber(redis.call('HGET', KEYS[6], member)) or next_fence(fence)
fence = math.max(fence, own)
-- Never shorter: this may be a late attempt, after the lock was confirmed or extended.
set_holder(KEYS[1], KEYS[6], member, math.max(lease_end(lease), ends or 0), own)
leave(KEYS[3], place)
local given = hand_out(KEYS[1], KEYS[6], KEYS[3], KEYS[4], KEYS[5], publish, fence)
redis.call('SET', KEYS[2], digits(given) .. notes, 'PX', digits(RETENTION))
return digits(own)
