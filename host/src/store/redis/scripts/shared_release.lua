-- Uses clock.lua, fence.lua, queue.lua and shared.lua, which run before this.
-- Releases this token's share of the lock, notes that, and gives the lock to as many waiters as there is room for.
-- KEYS and ARGV: all those of release.lua, then the fences of the holders and the two rivals, and the share. The place that is next
-- gets no priority.
-- Returns the same as release.lua.
local token, publish, withdrawn, share = ARGV[1], ARGV[2], ARGV[3], ARGV[#ARGV]
local last, notes = read_fence(KEYS[2])
if not last then
  return notes
end
if withdrawn ~= '' then
  leave(KEYS[3], withdrawn)
end
drop_ended(KEYS[1], KEYS[6])
local held = remove_holder(KEYS[1], KEYS[6], holder(share, token))
local before = not held and is_noted(notes, '-', token)
local outcome = held and 1 or before and 2 or may_be_forgotten(notes, token) and 4 or 0
if ARGV[6] == 'pin' then
  notes = with_pinned_note(notes, token)
end
if not before and not (outcome == 4 and ARGV[6] == 'pin') then
  notes = with_note(notes, held and '-' or '!', token)
end
-- Also if it did not hold the lock: waiters behind a place that was given up may fit where that did not.
local fence, _, why = tonumber(last), nil, nil
if held or not has_rival(KEYS[7], KEYS[8]) then
  fence, _, why = hand_out_if_possible(KEYS[1], KEYS[6], KEYS[3], KEYS[4], KEYS[5], publish, fence)
end
local noted = redis.pcall('SET', KEYS[2], digits(fence) .. notes, 'PX', digits(RETENTION))
-- A server that is out of memory cannot store the note, nor grant an attempt that is still in transit, so the answer stays right.
if noted.err and not string.find(noted.err, 'OOM', 1, true) then
  return noted
end
return {outcome, why}
