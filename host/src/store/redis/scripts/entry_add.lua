-- Adds to a counter in an envelope of version 1 (envelope.rs), and writes the bytes that an update would write.
-- KEYS: the entry.
-- ARGV: the first 14 bytes of the envelope; their CRC-32; what to add; the writer's time in ms; the time to live of a new entry in ms
-- or ''; 'text' if the number is in ASCII, and not in CBOR.
-- Returns the sum. Returns nothing, and changes nothing, for any other entry and for numbers that are not exact in Lua.
local key, begin, by, created, kept, is_text = KEYS[1], ARGV[1], tonumber(ARGV[3]), tonumber(ARGV[4]), ARGV[5], ARGV[6]
local EXACT = 2 ^ 53
-- The CRC of each half of a byte.
local CRC = {
  0x00000000, 0x1db71064, 0x3b6e20c8, 0x26d930ac, 0x76dc4190, 0x6b6b51f4, 0x4db26158, 0x5005713c,
  0xedb88320, 0xf00f9344, 0xd6d6a3e8, 0xcb61b38c, 0x9b64c2b0, 0x86d3d2d4, 0xa00ae278, 0xbdbdf21c,
}

local function payload_of(number)
  if is_text then
    return string.format('%.0f', number)
  end
  local major = 0
  if number < 0 then
    major, number = 32, -1 - number
  end
  if number < 24 then
    return string.char(major + number)
  end
  local size = number < 2 ^ 8 and 1 or number < 2 ^ 16 and 2 or number < 2 ^ 32 and 3 or 4
  return struct.pack(({'>BI1', '>BI2', '>BI4', '>BI8'})[size], major + 23 + size, number)
end

-- The result for other payloads is wrong, and does not give the same entry again.
local function number_of(payload)
  if is_text then
    return string.find(payload, '^%-?[1-9]%d*$') and tonumber(payload) or 0
  end
  local first = string.byte(payload)
  local number = #payload == 1 and first % 32 or 0
  for at = 2, #payload do
    number = number * 256 + string.byte(payload, at)
  end
  return first < 32 and number or -1 - number
end

local function entry_of(number, time)
  local payload, bxor, rshift = payload_of(number), bit.bxor, bit.rshift
  local crc, checked = bit.bnot(ARGV[2]), {string.byte(struct.pack('<I8I4', time, #payload) .. payload, 1, -1)}
  for at = 1, #checked do
    crc = bxor(crc, checked[at])
    crc = bxor(rshift(crc, 4), CRC[crc % 16 + 1])
    crc = bxor(rshift(crc, 4), CRC[crc % 16 + 1])
  end
  return begin .. struct.pack('<I8I8I4I4', time, 0, #payload, bit.bnot(crc) % 2 ^ 32) .. payload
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
