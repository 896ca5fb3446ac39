-- The usual cases of release.lua, without the functions that the other cases need. The token holds the lock, and no place is given
-- up. Either the place that is next gets its full lease, or there are no waiters, or the first one can be notified. Numbers stay
-- strings, as in acquire_fast.lua. When the server is busy, a script costs as much as the code that it runs, so this uses as few
-- commands as possible.
--
-- A waiter that was called has a moment to report that it is ready, by storing its token under the prefix of the channels. Among
-- the waiters of other processes, only such a one is granted its full lease, because only it is known to be there.

-- The fence that was sent to a client without a counted listener, and that client, as in hand_on_one.
local announced, unreachable
local is_handoff = ARGV[7] and ARGV[3] == '' and ARGV[5] == '' and ARGV[6] == ''
if (is_handoff or not ARGV[3]) and #ARGV[1] >= 16 then
  local found = redis.call('MGET', KEYS[1], KEYS[2], KEYS[5])
  local kept, note = found[2], ' -' .. string.sub(ARGV[1], 1, 16)
  -- A token that released the lock before may have it again, through a place that it had left behind. It is noted once.
  local notes = found[1] == ARGV[1] and kept and #kept % 18 == 16 and not string.find(kept, note, 17, true)
    and note .. string.sub(kept, 17, 142) .. (#kept > 160 and string.sub(kept, 161) or '')
  if notes and is_handoff then
    local token, lease = string.match(ARGV[4], '^(%S+) (%d+) ')
    local time = redis.call('TIME')
    local fence = time[1] .. string.sub('00000' .. time[2], -6)
    if token and #fence == 16 and fence > string.sub(kept, 1, 16) and not string.find(notes, string.sub(token, 1, 16), 1, true) then
      -- The first write, as below.
      redis.pcall('ZREM', KEYS[3], ARGV[4])
      redis.call('SET', KEYS[1], token, 'PX', lease)
      redis.call('SET', KEYS[2], fence .. notes, 'PX', string.format('%.0f', 300000 + lease))
      return fence
    end
  elseif notes then
    -- The first write. A server that is out of memory does not refuse this one, and no later one of this script.
    local first = redis.pcall('ZPOPMIN', KEYS[3])
    local place = first[1]
    if not place and not first.err then
      redis.call('DEL', KEYS[1])
      redis.call('SET', KEYS[2], string.sub(kept, 1, 16) .. notes, 'PX', '300000')
      return 1
    end
    local token, lease, brief, client = string.match(place or '', '^(%S+) (%S+) (%S+) (%S+) %S+$')
    local time = redis.call('TIME')
    local fence = time[1] .. string.sub('00000' .. time[2], -6)
    local last, ready = string.sub(kept, 1, 16), found[3] == token and lease ~= '-'
    local held, passed_on = fence - (tonumber(last) or 0), ''
    if token and (ready or held < 20000) then
      local second = redis.pcall('ZRANGE', KEYS[3], '0', '0')[1]
      local its_token, its_client = string.match(second or '', '^(%S+) %S+ %S+ (%S+) %S+$')
      if its_token and ready and held >= 2000 then
        -- There is time for another round trip, so the new holder makes the call, and the hand-off has one message fewer.
        passed_on = ' ' .. its_token .. ' ' .. its_client
      elseif its_token then
        -- As call_next. Redis writes to the client of the last message first, so this one does not delay the grant.
        redis.pcall(ARGV[2], KEYS[5] .. its_client, its_token .. ' next')
      end
    end
    if ready then
      -- A full grant is not confirmed, so it is never taken back: a listener that is not counted here can still receive it.
      local heard = redis.pcall(ARGV[2], KEYS[5] .. client, token .. ' next')
      ready = type(heard) == 'number' and heard > 0
    end
    local alive = token and not ready and redis.pcall('ZSCORE', KEYS[4], client)
    if (ready or type(alive) == 'string' and tonumber(alive) > tonumber(string.sub(fence, 1, -4))) and #fence == 16 and fence > last then
      if ready then
        redis.call('SET', KEYS[1], token, 'PX', lease)
        -- The fence outlasts the lease by five minutes. Most leases are below 100 s, and need no conversion for that.
        redis.call('SET', KEYS[2], fence .. notes, 'PX', #lease < 6 and '400000' or string.format('%.0f', 300000 + lease))
        redis.call('DEL', KEYS[5])
        redis.pcall(ARGV[2], KEYS[5] .. client, token .. ' ' .. fence .. ' full' .. passed_on)
        return 1
      end
      -- As notify.
      local listeners = redis.pcall('PUBSUB', ARGV[2] == 'PUBLISH' and 'NUMSUB' or 'SHARDNUMSUB', KEYS[5] .. client)[2]
      local heard = listeners == 0 and 0 or redis.pcall(ARGV[2], KEYS[5] .. client, token .. ' ' .. fence)
      if type(heard) == 'number' and heard > 0 then
        if lease ~= '-' and tonumber(lease) < tonumber(brief) then
          brief = lease
        end
        redis.call('SET', KEYS[1], token, 'PX', brief)
        redis.call('SET', KEYS[2], fence .. notes, 'PX', '300000')
        return 1
      end
      if type(heard) == 'number' then
        announced, unreachable = fence, {[client] = true}
      end
    end
    if place then
      -- If it was the only place, its key was deleted and is a new one.
      redis.call('ZADD', KEYS[3], first[2], place)
      if brief and redis.call('PTTL', KEYS[3]) < 0 then
        redis.call('PEXPIRE', KEYS[3], brief)
      end
    end
  end
end

