local NONE = string.rep('\0', 8)

-- The generation of a tag, and when it was last invalidated, in microseconds since 1970 or 0.
local function tag(key)
  local state = redis.call('GET', key)
  if not state or #state ~= 16 then
    return NONE, 0
  end
  return string.sub(state, 1, 8), struct.unpack('<I8', state, 9)
end

-- Has a tag that exists last for at least `kept` ms, or without an end for nil.
local function keep_tag(key, kept)
  local left = redis.call('PTTL', key)
  if left >= 0 and not kept then
    redis.call('PERSIST', key)
  elseif left >= 0 and left < kept then
    -- Longer than needed, so that not every entry has to extend it.
    redis.call('PEXPIRE', key, string.format('%.0f', 2 * kept))
  end
end
