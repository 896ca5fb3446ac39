-- Uses clock.lua, fence.lua and queue.lua, which run before this.
-- The holders of a shared lock are a sorted set of '<kind> <token>', by the end of their leases on the server's clock in ms. The
-- kind is r for a reader, w for a writer and p for a permit. A requested share is r, w, or the maximum number of permits. The key
-- lasts as long as the last lease in it, and so does the hash with each holder's fence beside it.

-- The end of a lease without end.
local NEVER = 9000000000000000

local function holder(share, token)
  return (tonumber(share) and 'p' or share) .. ' ' .. token
end

local function lease_end(lease)
  return (lease == '' or lease == '-') and NEVER or millis() + tonumber(lease)
end

-- The end of a holder's lease; nil if it has ended, or if there is no such holder.
local function ends_of(lock, member)
  local ends = tonumber(redis.call('ZSCORE', lock, member) or 0)
  return ends > millis() and ends or nil
end

-- The remaining time until then, as replies have it.
local function left_until(ends)
  return ends and ends < NEVER and ends - millis() or -1
end

-- Removes holders whose leases have ended.
local function drop_ended(lock, fences)
  local now = string.format('%.0f', millis())
  for _, member in ipairs(redis.call('ZRANGEBYSCORE', lock, '-inf', now)) do
    redis.call('ZREM', lock, member)
    redis.pcall('HDEL', fences, member)
  end
end

-- The remaining time of the lease that ends first.
local function first_end(lock)
  return left_until(tonumber(redis.call('ZRANGE', lock, '0', '0', 'WITHSCORES')[2]))
end

-- Makes both keys last as long as the last lease. `answer` is the last reply about the key of the fences: if that holds something
-- else, it must not get an expiry.
local function update_ttl(lock, fences, answer)
  local latest = tonumber(redis.call('ZRANGE', lock, '-1', '-1', 'WITHSCORES')[2])
  for _, key in ipairs({lock, type(answer) ~= 'table' and fences or nil}) do
    if latest and latest < NEVER then
      redis.call('PEXPIREAT', key, string.format('%.0f', latest))
    elseif latest then
      redis.call('PERSIST', key)
    end
  end
end

-- Without a fence, the holder keeps the one that it has. The fence is written first: if its key holds something else, the lock must
-- not be granted. A renewal in a slot that is half moved has no key of fences.
local function set_holder(lock, fences, member, ends, fence)
  local answer = fence and redis.call('HSET', fences, member, digits(fence)) or fences and redis.pcall('HGET', fences, member)
  redis.call('ZADD', lock, string.format('%.0f', ends), member)
  update_ttl(lock, fences, answer)
end

-- Renews the lease of a holder. This has to work on a server that is out of memory, which refuses the first write of a script if
-- that may need memory. So the first write needs none, and changes nothing.
local function renew_lease(lock, fences, member, ends)
  redis.call('PERSIST', lock)
  set_holder(lock, fences, member, ends)
end

local function remove_holder(lock, fences, member)
  local held = redis.call('ZREM', lock, member) == 1
  -- The lock is released even if this key holds something else.
  update_ttl(lock, fences, redis.pcall('HDEL', fences, member))
  return held
end

-- Whether a key is held as a plain lock. Another program may keep a list or a hash under that name, which is no lock.
local function has_token(key)
  return type(redis.pcall('GET', key)) == 'string'
end

-- Whether the plain lock or the other shared lock of the same name is held.
local function has_rival(plain, shared)
  return has_token(plain) or redis.call('EXISTS', shared) == 1
end

-- Whether the lock has room for this share.
local function fits(lock, share)
  if share == 'w' then
    return redis.call('ZCARD', lock) == 0
  elseif share == 'r' then
    local other = redis.call('ZRANGE', lock, '0', '0')[1]
    return not other or string.sub(other, 1, 1) == 'r'
  end
  return redis.call('ZCARD', lock) < tonumber(share)
end

-- Gives the lock to waiters in their order, as long as it has room for the next one. Until a client confirms its share, that lasts
-- no longer than its place is kept. The last fence is `given.last`; `given.one` tells if any waiter got the lock.
local function hand_out_each(lock, fences, queue, alive, channel, publish, given)
  local from, unreachable = 0, {}
  while true do
    local place, token, lease, kept, client, share = first_place(queue, alive, from)
    if not place or not fits(lock, share) then
      return
    end
    if unreachable[client] then
      from = past_unreachable(queue, unreachable, from)
    else
      local member = holder(share, token)
      -- A new fence even for clients without a counted listener, as in hand_on_one.
      given.last = next_fence(given.last)
      set_holder(lock, fences, member, math.min(lease_end(lease), millis() + kept), given.last)
      if notify(channel, publish, client, token .. ' ' .. digits(given.last)) then
        leave(queue, place)
        given.one = true
      else
        -- Its places stay as long as the client counts as alive.
        remove_holder(lock, fences, member)
        unreachable[client] = true
        from = from + 1
      end
    end
  end
end

-- The same. Returns the last fence.
local function hand_out(lock, fences, queue, alive, channel, publish, last)
  local given = {last = last}
  hand_out_each(lock, fences, queue, alive, channel, publish, given)
  return given.last
end

-- The same for a share that was just released, like hand_on_if_possible. Returns the last fence, whether any waiter got the lock,
-- and the reason of a failure.
local function hand_out_if_possible(lock, fences, queue, alive, channel, publish, last)
  local given = {last = last}
  local done, caught = pcall(hand_out_each, lock, fences, queue, alive, channel, publish, given)
  return given.last, given.one, not done and reason(caught) or nil
end
