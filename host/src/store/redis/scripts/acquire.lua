-- Runs after acquire_fast.lua, which sets `taken`, and uses clock.lua, fence.lua and queue.lua.
-- Takes the lock if its name is free, or if this token has it already: then the reply to the first attempt was lost, or a grant is
-- confirmed. If it cannot have the lock, it can take a place in the queue.
-- KEYS: the lock, its fence, its queue, its live clients, the prefix of its channels, its two rivals.
-- ARGV: the token, the lease in ms or '', how long to keep the fence in ms, its place, 'join' to take it, 'fair' not to overtake
-- others, PUBLISH or SPUBLISH. Without 'join' and 'fair', it gets only the first two keys, the rivals, and three arguments.
-- Returns the fence as text, {0, remaining time in ms, or -1 for a lock without lease, last fence}, or {2} for a token that was
-- given up before. The usual replies are no tables, which cost the server as much as a command.
local token, lease, place, joins, fair = ARGV[1], ARGV[2], ARGV[4], ARGV[5] == 'join', ARGV[6] == 'fair'
local last, notes = read_fence(KEYS[2])
if not last then
  return notes
end

-- A connection that was given up can still deliver an attempt after its owner has released the token. Granting it then would leave
-- a lock without a holder that knows of it.
if is_settled(notes, token) and redis.call('GET', KEYS[1]) ~= token then
  return {2}
end

local first = fair and first_place(KEYS[3], KEYS[4], 0)
local others_first = first and first ~= place
local has_rival = taken == nil and redis.call('EXISTS', KEYS[#KEYS - 1], KEYS[#KEYS]) > 0

-- The lock is written first: a server that is out of memory refuses only the first write of a script, and then nothing has changed.
if taken == nil and not others_first and not has_rival then
  if lease == '' then
    taken = redis.call('SET', KEYS[1], token, 'NX')
  else
    taken = redis.call('SET', KEYS[1], token, 'NX', 'PX', lease)
  end
end
local fence = tonumber(last)
if not taken then
  local holder = redis.call('GET', KEYS[1])
  if holder ~= token then
    if joins then
      local is_first = join(KEYS[3], KEYS[4], place)
      if is_first and holder and micros() - fence < SHORT_HOLD then
        call_next(KEYS[5], ARGV[7], place)
      end
    end
    if has_rival and not holder then
      return {0, RIVAL_POLL, fence}
    end
    -- Free, because the holder's lease ended or another program deleted the key. Nothing else would notify the first waiter.
    if others_first and not holder then
      local announced = hand_on(KEYS[1], KEYS[3], KEYS[4], KEYS[5], ARGV[7], fence)
      if announced > fence then
        redis.call('SET', KEYS[2], digits(announced) .. notes, 'PX', digits(RETENTION))
      end
    end
    -- If it is still free, the first waiter will ask for it, and there is no lease to wait for.
    return {0, math.max(redis.call('PTTL', KEYS[1]), -1), fence}
  end
  -- Never shorter: this may be a late attempt, after the lock was confirmed or extended.
  local left = redis.call('PTTL', KEYS[1])
  if lease == '' then
    redis.call('PERSIST', KEYS[1])
  elseif left >= 0 and left < tonumber(lease) then
    redis.call('PEXPIRE', KEYS[1], lease)
  else
    lease = left < 0 and '' or left
  end
end
if joins then
  leave(KEYS[3], place)
end
if taken or fence == 0 then
  fence = next_fence(fence)
end
write_fence(KEYS[2], digits(fence), notes, lease)
return digits(fence)
