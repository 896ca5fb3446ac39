-- Uses entry.lua and counter.lua, which run before this. Adds to a counter in an envelope of version 2 or 3 (envelope.rs).
-- The keys of tags can be on other servers, so the caller has checked them. An invalidation since then also ends the sum.
-- KEYS: the entry.
-- ARGV: those of counter.lua; the tags that the entry has to have, with their size and generations, or '' for version 2; PUBLISH or
-- SPUBLISH.
-- Returns the sum. Returns nothing, and changes nothing, for a missing or any other entry, and for numbers that are not exact in Lua.
local tags = ARGV[6]

-- No counter is this long, and a large value is not read whole.
local stored = redis.call('GETRANGE', key, '0', string.format('%.0f', 75 + #tags))
if #stored < 51 + #tags or string.sub(stored, 1, 14) ~= begin then
  return false
end

-- The expiry and the time of the computation stay.
local function entry_of(number, time, claim)
  local payload = payload_of(number)
  local first, second = struct.pack('<I8', time), string.sub(stored, 39, 42) .. struct.pack('<I4', #payload)
  local sum = struct.pack('<I4', checksum(first .. second .. tags .. payload))
  return begin .. first .. string.sub(stored, 23, 30) .. claim .. second .. sum .. tags .. payload
end

local former, count, claim = struct.unpack('<I8', stored, 15), number_of(string.sub(stored, 51 + #tags)), string.sub(stored, 31, 38)
local sum = count + by
-- The comparison also verifies the tags, the length and the checksum.
if math.max(math.abs(count), math.abs(by), math.abs(sum), former) >= EXACT or entry_of(count, former, claim) ~= stored then
  return false
end
-- An entry must never get its former bytes back, or a late swap would succeed. A running refresh may have read the former count.
redis.call('SET', key, entry_of(sum, math.max(created, former + 1), marked(claim, VOIDED)), 'KEEPTTL')
if claim ~= NOBODY then
  notify_waiters(key, ARGV[7])
end
return sum
