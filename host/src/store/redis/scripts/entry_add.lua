-- Uses counter.lua, which runs before this. Adds to a counter in an envelope of version 1 (envelope.rs).
-- KEYS: the entry.
-- ARGV: those of counter.lua; the time to live of a new entry in ms or ''.
-- Returns the sum. Returns nothing, and changes nothing, for any other entry and for numbers that are not exact in Lua.
local kept = ARGV[6]

local function entry_of(number, time)
  local payload = payload_of(number)
  return begin .. struct.pack('<I8I8I4I4', time, 0, #payload, checksum(struct.pack('<I8I4', time, #payload) .. payload)) .. payload
end

-- No counter is this long, and a large value is not read whole.
local stored, count = redis.call('GETRANGE', key, '0', '63'), 0
local exists = stored ~= '' or redis.call('EXISTS', key) == 1
if exists then
  if #stored < 39 or string.sub(stored, 1, 14) ~= begin then
    return false
  end
  local former = struct.unpack('<I8', stored, 15)
  count = number_of(string.sub(stored, 39))
  -- This also verifies the length and the checksum.
  if math.abs(count) >= EXACT or former >= EXACT or entry_of(count, former) ~= stored then
    return false
  end
  -- An entry must never get its former bytes back, or a late swap would succeed.
  created = math.max(created, former + 1)
end
local sum = count + by
if math.abs(by) >= EXACT or math.abs(sum) >= EXACT then
  return false
end
if exists or kept == '' then
  redis.call('SET', key, entry_of(sum, created), 'KEEPTTL')
else
  redis.call('SET', key, entry_of(sum, created), 'PX', kept)
end
return sum
