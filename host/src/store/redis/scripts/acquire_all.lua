-- Uses clock.lua, fence.lua and queue.lua, which run before this.
-- Takes many locks if each of them is free or already has this token, and none otherwise. They get one fence, which is larger than
-- the last fence of each.
-- KEYS: for each lock its key, its fence, its queue, its live clients, its two rivals.
-- ARGV: the token, the lease in ms or '', 'fair' not to overtake others.
-- Returns {1, fence}, {0, index of the lock that is held (1 is the first), remaining time in ms, or -1 for a lock without lease},
-- {2} for a token that was given up before, or {3, index, error} for a lock whose keys hold something else.
local token, lease, fair = ARGV[1], ARGV[2], ARGV[3] == 'fair'
local fences, kept, all_held, highest, same = {}, {}, true, 0, true
for at = 1, #KEYS, 6 do
  local which = (at + 5) / 6
  local last, notes = read_fence(KEYS[at + 1])
  if not last then
    return {3, which, notes.err}
  end
  local holder = redis.pcall('GET', KEYS[at])
  if type(holder) == 'table' then
    return {3, which, holder.err}
  end
  if holder ~= token then
    -- The attempt comes too late, as in acquire.lua.
    if is_settled(notes, token) then
      return {2}
    end
    if holder then
      return {0, which, redis.call('PTTL', KEYS[at])}
    end
    if redis.call('EXISTS', KEYS[at + 4], KEYS[at + 5]) > 0 then
      return {0, which, RIVAL_POLL}
    end
    if fair and first_place(KEYS[at + 2], KEYS[at + 3], 0) then
      return {0, which, -1}
    end
    all_held = false
  end
  local fence = tonumber(last)
  same = same and (at == 1 or fence == highest)
  highest = math.max(highest, fence)
  fences[which], kept[which] = fence, notes
end

-- A repetition after a lost reply gets the same fence.
local fence = all_held and same and highest > 0 and highest or next_fence(highest)
for at = 1, #KEYS, 6 do
  local lasts = lease
  if lease == '' then
    redis.call('SET', KEYS[at], token)
  else
    -- Never shorter: this may be a late attempt, after the locks were extended.
    local held = redis.call('GET', KEYS[at]) == token
    local left = held and redis.call('PTTL', KEYS[at])
    if not left or left >= 0 and left < tonumber(lease) then
      redis.call('SET', KEYS[at], token, 'PX', lease)
    else
      lasts = left < 0 and '' or left
    end
  end
  write_fence(KEYS[at + 1], digits(fence), kept[(at + 5) / 6], lasts)
end
return {1, fence}
