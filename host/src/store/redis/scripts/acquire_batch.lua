-- Uses `alone`, which is acquire.lua as a function of its keys and arguments.
-- Makes the attempts of several callers, each at a lock with a lease, and without the queue. The usual cases are those of
-- acquire_fast.lua, and share three commands.
-- KEYS: all locks, then all fences, all first rivals, all second rivals.
-- ARGV: for each lock the token or '' to skip it, the lease in ms, how long to keep the fence in ms.
-- Returns for each lock the reply of acquire.lua, or nil if it failed: sent alone, the request gets its own error.
-- Globals are slow, so each is looked up once.
local KEYS, ARGV, call, find, sub = KEYS, ARGV, redis.call, string.find, string.sub
local count, replies = #KEYS / 4, {}
local fences = call('MGET', unpack(KEYS, count + 1, 2 * count))
local no_rivals = call('EXISTS', unpack(KEYS, 2 * count + 1)) == 0
local time = redis.call('TIME')
local fence = time[1] .. sub('00000' .. time[2], -6)
for at = 1, count do
  local lock, key, kept = KEYS[at], KEYS[count + at], fences[at]
  local token, lease, retention = ARGV[3 * at - 2], ARGV[3 * at - 1], ARGV[3 * at]
  local is_usual = no_rivals and #token >= 16 and #fence == 16
    and (not kept or #kept % 18 == 16 and not find(kept, sub(token, 1, 16), 17, true) and fence > kept)
  local reply = false
  -- If a lock is here twice, the second attempt finds it taken, and does not use the fence that was read before.
  if is_usual and call('SET', lock, token, 'NX', 'PX', lease) then
    -- MGET does not tell a missing key from one of another type, which must not be replaced.
    if kept and call('SET', key, fence .. sub(kept, 17), 'PX', retention)
      or call('SET', key, fence, 'NX', 'PX', retention) then
      reply = fence
    else
      call('DEL', lock)
    end
  elseif token ~= '' then
    local done, its_reply = pcall(alone, {lock, key, KEYS[2 * count + at], KEYS[3 * count + at]}, {token, lease, retention})
    reply = done and its_reply
  end
  replies[at] = reply
end
return replies
