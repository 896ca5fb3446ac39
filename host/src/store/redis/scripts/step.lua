-- Uses clock.lua, fence.lua, queue.lua, shared.lua and extend_fence_ttl.lua, which run before this.
-- The steps of operations on a lock whose slot is half moved; locks/moving_slot.rs has their order. Each step uses one key, and can
-- be repeated. None uses its key after deleting it: the node that gives the slot away refuses commands on keys that it does not have.
-- KEYS: the key.  ARGV: the name of the step, and its arguments.
local key, steps = KEYS[1], {}

local function is_reserved_by(value, token)
  return value and string.sub(value, 1, #token + 1) == token .. ' '
end

-- Steps on the key of a lock.

-- Reserves a free lock. A reservation is the token, a space and a text that is new in each attempt.
-- Returns {1} if it is reserved, {2} if the token has it and its lease is confirmed, or {0, remaining time in ms or -1}.
function steps.reserve(token, reservation, kept, lease)
  local value = redis.call('GET', key)
  if value == token then
    -- Never shorter, as in acquire.lua.
    local left = redis.call('PTTL', key)
    if lease == '' then
      redis.call('PERSIST', key)
    elseif left >= 0 and left < tonumber(lease) then
      redis.call('PEXPIRE', key, lease)
    end
    return {2}
  end
  if value and not is_reserved_by(value, token) then
    return {0, redis.call('PTTL', key)}
  end
  redis.call('SET', key, reservation, 'PX', kept)
  return {1}
end

-- Replaces a reservation or a token, with a new lease in ms, '' for no end, or 'KEEPTTL'. Returns the same as renew.lua.
function steps.replace(old, new, lease)
  if redis.call('GET', key) ~= old then
    return -2
  end
  if lease == '' then
    redis.call('SET', key, new)
  elseif lease == 'KEEPTTL' then
    redis.call('SET', key, new, lease)
  else
    redis.call('SET', key, new, 'PX', lease)
  end
  return redis.call('PTTL', key)
end

-- Deletes a reservation, or a token and its reservations. Returns 1 if the key had exactly this value.
function steps.delete(own)
  local value = redis.call('GET', key)
  if value == own or is_reserved_by(value, own) then
    redis.call('DEL', key)
  end
  return value == own and 1 or 0
end

-- Removes a holder of a shared lock. Returns 1 if it was there.
function steps.remove(token, share)
  local count = redis.call('ZCARD', key)
  local removed = redis.call('ZREM', key, holder(share, token))
  if count > removed then
    update_ttl(key)
  end
  return removed
end

function steps.has_token()
  return has_token(key) and 1 or 0
end

function steps.time_left()
  return redis.call('PTTL', key)
end

-- Steps on the key of a fence.

-- Gives a step the last fence and the notes as its first arguments.
local function on_fence(step)
  return function(...)
    local last, notes = read_fence(key)
    if not last then
      return notes
    end
    return step(tonumber(last), notes, ...)
  end
end

-- Never shortens the time to live, because the lock may have another holder by now.
local function store_fence(fence, notes, lease)
  local left, time = redis.call('PTTL', key), RETENTION + (tonumber(lease) or 0)
  if left == -1 or left > time then
    return redis.pcall('SET', key, digits(fence) .. notes, 'KEEPTTL')
  end
  return redis.pcall('SET', key, digits(fence) .. notes, 'PX', digits(time))
end

-- Returns {last fence, 1 if the token was released or given up}.
steps.last_fence = on_fence(function(last, notes, token)
  return {last, is_settled(notes, token) and 1 or 0}
end)

-- Returns a new fence in place of the last one, and stores nothing.
steps.next_fence = on_fence(function(last, notes, token)
  return {next_fence(last), is_settled(notes, token) and 1 or 0}
end)

-- Stores a fence, unless the last is larger. Returns the same as last_fence does afterwards.
steps.raise_fence = on_fence(function(last, notes, token, lease, given)
  local fence = math.max(last, tonumber(given))
  local stored = store_fence(fence, notes, lease)
  return stored.err and stored or {fence, is_settled(notes, token) and 1 or 0}
end)

-- Notes a token with a sign of fence.lua, and with 'pin' for longer.
-- Returns {last fence, 1 if the token had released the lock before, or 2 if that is no longer known}.
steps.note = on_fence(function(last, notes, token, sign, pin)
  local before = is_noted(notes, '-', token) and 1 or may_be_forgotten(notes, token) and 2 or 0
  local kept = pin == 'pin' and with_pinned_note(notes, token) or notes
  if before == 1 and kept == notes then
    return {last, 1}
  end
  local stays = before == 1 or before == 2 and sign == '!' and pin == 'pin'
  local stored = store_fence(last, stays and kept or with_note(kept, sign, token))
  -- A server that is out of memory cannot store the note, nor the fence of an attempt that is still in transit.
  return stored.err and not string.find(stored.err, 'OOM', 1, true) and stored or {last, before}
end)

-- Keeps the fence for a lease in ms, or '' for no end.
function steps.keep_fence(lease)
  if lease == '' then
    return redis.call('PERSIST', key)
  end
  extend_fence_ttl(key, lease)
  return 1
end

-- Lets the fence of a released lock expire, unless a later one was stored.
steps.retire_fence = on_fence(function(last, _, fence)
  return last == tonumber(fence) and redis.call('PEXPIRE', key, digits(RETENTION)) or 0
end)

-- Steps on the queue, and on the fences of the holders of a shared lock.

function steps.leave(place)
  leave(key, place)
  return 1
end

-- Gives the fences the remaining time of their lock, as PTTL reports it, and removes that of a holder if one is named.
function steps.follow_lock(left, token, share)
  -- The value of another program must not get an expiry.
  if type(redis.pcall('HGET', key, '')) == 'table' then
    return 0
  end
  if left == '-1' then
    redis.call('PERSIST', key)
  elseif tonumber(left) > 0 then
    redis.call('PEXPIRE', key, left)
  end
  return token and redis.call('HDEL', key, holder(share, token)) or 0
end

return steps[ARGV[1]](unpack(ARGV, 2))
