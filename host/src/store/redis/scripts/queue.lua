-- Uses clock.lua and fence.lua, which run before this.
-- The waiters of a lock are places in a sorted set, by the time when they were taken. A place is '<token> <lease in ms or -> <kept>
-- <client> <share>'. The client is the process that waits. `kept` is for how many ms a place lasts without a message from its
-- client, and a grant without confirmation. The share is `-` for an exclusive lock, or as in shared.lua. A sorted set beside the
-- queue has the time until which each client counts as alive.

-- The rivals of a lock are the keys of the other two types with its name. Nobody gets the lock while a rival is held. A holder that
-- passes its lock on need not ask, because no rival was granted meanwhile. The release of a rival notifies nobody here, so a waiter
-- asks again after this many ms. RIVAL_POLL in Rust has the same number.
local RIVAL_POLL = 50

local function read_place(place)
  return string.match(place, '^(%S+) (%S+) (%S+) (%S+) (%S+)$')
end

-- Makes a key last for at least this many ms, so that nothing is left behind when all waiters have died. Returns whether it had an
-- expiry before; a new key has none.
local function extend_ttl(key, ms)
  local left = redis.call('PTTL', key)
  if left < ms then
    redis.call('PEXPIRE', key, string.format('%.0f', ms))
  end
  return left >= 0
end

-- Makes a client count as alive for at least this many ms. If there are `others` in the queue, the client may have other places
-- that last longer, so its time is never shortened. Returns whether the client is new.
local function mark_alive(alive, client, ms, others)
  local ends = string.format('%.0f', millis() + ms)
  if others then
    local added = redis.pcall('ZADD', alive, 'GT', ends, client)
    if type(added) == 'number' then
      return added == 1
    end
    -- Redis 6.0 has no GT. Any other error will come again below.
    if tonumber(redis.call('ZSCORE', alive, client) or 0) >= tonumber(ends) then
      return false
    end
  end
  return redis.call('ZADD', alive, ends, client) == 1
end

-- Takes the last place, or keeps the one that is there already. Returns whether the queue was empty.
local function join(queue, alive, place)
  local _, _, kept, client = read_place(place)
  kept = tonumber(kept)
  local last = redis.call('ZRANGE', queue, '-1', '-1', 'WITHSCORES')[2]
  -- Written before the place, so that none is taken if this key holds something else.
  local is_new = mark_alive(alive, client, kept, last)
  -- After the last one, even if the clock was set back.
  redis.call('ZADD', queue, 'NX', string.format('%.0f', math.max(micros(), tonumber(last or 0) + 1)), place)
  extend_ttl(queue, kept)
  if extend_ttl(alive, kept) and is_new then
    -- If the queue is never empty, dead clients would add up.
    for _, gone in ipairs(redis.call('ZRANGEBYSCORE', alive, '-inf', string.format('%.0f', millis()))) do
      redis.call('ZREM', alive, gone)
    end
  end
  return not last
end

-- If the key of the queue holds something else, there are no places, and the holder of the lock keeps it. The client stays in the
-- set of live clients until that expires, because that key may belong to another program.
local function leave(queue, place)
  redis.pcall('ZREM', queue, place)
end

-- The first place whose client is alive, after skipping `from` others. Removes the places of dead clients.
local function first_place(queue, alive, from)
  while true do
    local at = string.format('%.0f', from)
    local place = redis.call('ZRANGE', queue, at, at)[1]
    if not place then
      return nil
    end
    local token, lease, kept, client, share = read_place(place)
    if token and tonumber(redis.call('ZSCORE', alive, client) or 0) > millis() then
      return place, token, lease, tonumber(kept), client, share
    end
    redis.call('ZREM', queue, place)
  end
end

-- Sends a message to a client. Returns whether the client listens. A client that is still subscribed at a former primary gets the
-- message by replication, and would take a grant that is withdrawn here. So nothing is sent unless it listens at this server.
local function notify(channel, publish, client, word)
  if redis.pcall('PUBSUB', publish == 'PUBLISH' and 'NUMSUB' or 'SHARDNUMSUB', channel .. client)[2] == 0 then
    return false
  end
  -- The user may lack the right to the channel, and servers before 7.0 have no sharded channels.
  local heard = redis.pcall(publish, channel .. client, word)
  if type(heard) == 'table' and publish ~= 'PUBLISH' then
    heard = redis.pcall('PUBLISH', channel .. client, word)
  end
  return type(heard) == 'number' and heard > 0
end

-- A hold of less than this many microseconds is short. release_fast.lua has the same number.
local SHORT_HOLD = 20000

-- Tells a waiter that its turn is near, so that it can report that it is ready; see release_fast.lua.
local function call_next(channel, publish, place)
  local token, _, _, client = read_place(place)
  notify(channel, publish, client, token .. ' next')
end

-- Gives the free lock to the token of a place. Until the client confirms it, the lock lasts no longer than the place is kept.
local function grant(lock, token, lease, kept)
  local short = lease == '-' and kept or math.min(tonumber(lease), kept)
  redis.call('SET', lock, token, 'PX', string.format('%.0f', short))
end

-- The index of the first place, from `from` on, whose client is not known to be unreachable. A process that died may have left
-- thousands of places.
local function past_unreachable(queue, unreachable, from)
  local most = 1
  while true do
    local places = redis.call('ZRANGE', queue, string.format('%.0f', from), string.format('%.0f', from + most - 1))
    for at, place in ipairs(places) do
      local _, _, _, client = read_place(place)
      if not unreachable[client or ''] then
        return from + at - 1
      end
    end
    from = from + #places
    if #places < most then
      return from
    end
    -- Few at first, because reachable clients may be among them.
    most = math.min(2 * most, 256)
  end
end

-- Gives the free lock to the first waiter whose client can be notified. `given.one` tells if there is one. Each notification has a
-- new fence, even if no listener was counted: without the right to PUBSUB, it is sent to clients at replicas too. The last fence is `given.last`.
local function hand_on_one(lock, queue, alive, channel, publish, given)
  local from, unreachable = 0, given.unreachable or {}
  while true do
    local place, token, lease, kept, client = first_place(queue, alive, from)
    if not place then
      return
    end
    if unreachable[client] then
      from = past_unreachable(queue, unreachable, from)
    else
      given.last = next_fence(given.last)
      grant(lock, token, lease, kept)
      if notify(channel, publish, client, token .. ' ' .. digits(given.last)) then
        leave(queue, place)
        given.one = true
        return
      end
      -- No one listens: the process has just died, or it has lost its connection and will ask by itself. Its places stay as long as
      -- it counts as alive.
      redis.call('DEL', lock)
      unreachable[client] = true
      from = from + 1
    end
  end
end

-- The same. Returns the last fence, and whether the lock was given to a waiter.
local function hand_on(lock, queue, alive, channel, publish, last)
  local given = {last = last}
  hand_on_one(lock, queue, alive, channel, publish, given)
  return given.last, given.one
end

-- The text of a caught error, which is a plain string before 7.0. Nil for an error that says that a key of the queue holds
-- something else: then there are no places, and clients that ask for one get that error.
local function reason(caught)
  local text = type(caught) == 'table' and caught.err or tostring(caught)
  if not string.find(text, 'WRONGTYPE', 1, true) then
    return text
  end
end

-- Like hand_on, for a lock that was just released and stays released if this fails. Also returns the reason if waiters cannot be
-- found or notified: the user may have lost rights since they came. `unreachable` are clients that are known to be unreachable.
local function hand_on_if_possible(lock, queue, alive, channel, publish, last, unreachable)
  local given = {last = last, unreachable = unreachable}
  local done, caught = pcall(hand_on_one, lock, queue, alive, channel, publish, given)
  return given.last, given.one, not done and reason(caught) or nil
end
