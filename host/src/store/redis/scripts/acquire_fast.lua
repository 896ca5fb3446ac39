-- The usual case of acquire.lua, without the functions that the other cases need: the name is free, the lock has no fence or one
-- that is older than now, and the token is in no note. Numbers stay strings, because converting them takes longer than everything
-- else here. Globals are slow too, so each is looked up once.
local KEYS, ARGV, redis, sub = KEYS, ARGV, redis, string.sub
local call, token, lease, taken = redis.call, ARGV[1], ARGV[2], nil
if ARGV[6] ~= 'fair' and #token >= 16 then
  local kept = redis.pcall('GET', KEYS[2]) or '0000000000000000'
  -- A fence has 16 digits from 2001 to 2286, and notes follow. Anything else is left to acquire.lua. An error has the length 0.
  if #kept % 18 == 16 and not kept:find(sub(token, 1, 16), 17, true) then
    local time = redis.call('TIME')
    local fence = time[1] .. (#time[2] == 6 and time[2] or sub('00000' .. time[2], -6))
    if #fence == 16 and fence > kept and call('EXISTS', KEYS[#KEYS - 1], KEYS[#KEYS]) == 0 then
      if lease == '' then
        taken = call('SET', KEYS[1], token, 'NX')
      else
        taken = call('SET', KEYS[1], token, 'NX', 'PX', lease)
      end
      if taken then
        if lease == '' then
          call('SET', KEYS[2], fence .. sub(kept, 17))
        else
          call('SET', KEYS[2], fence .. sub(kept, 17), 'PX', ARGV[3])
        end
        if ARGV[5] == 'join' then
          redis.pcall('ZREM', KEYS[3], ARGV[4])
        end
        return fence
      end
    end
  end
end

