-- What the scripts share that add to a counter. They write the bytes that an update would write.
-- ARGV: the first 14 bytes of the envelope; their CRC-32; what to add; the writer's time in ms; 'text' if the number is in ASCII, or ''
-- for CBOR.
local key, begin, by, created, is_text = KEYS[1], ARGV[1], tonumber(ARGV[3]), tonumber(ARGV[4]), ARGV[5] == 'text'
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

-- The checksum of an entry. `rest` has the bytes that it covers after the first 14.
local function checksum(rest)
  local crc, checked, bxor, rshift = bit.bnot(ARGV[2]), {string.byte(rest, 1, -1)}, bit.bxor, bit.rshift
  for at = 1, #checked do
    crc = bxor(crc, checked[at])
    crc = bxor(rshift(crc, 4), CRC[crc % 16 + 1])
    crc = bxor(rshift(crc, 4), CRC[crc % 16 + 1])
  end
  return bit.bnot(crc) % 2 ^ 32
end
