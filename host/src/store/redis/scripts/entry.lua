-- An entry of version 2 to 5 begins with a header of 50 bytes (envelope.rs): 0 magic and version, 5 flags, 22 expiry in ms on this
-- server's clock or 0, 30 claim or zeros, 42 length and checksum of the payload. Expiry and claim are changed in place; the time to
-- live stays. From version 3 on, tags follow, and their total size comes before them. From version 4 on it can be 0.

local NOBODY = '\0\0\0\0\0\0\0\0'

-- The offsets are text, because the server formats a number anew in each call.
local function header(key)
  return redis.call('GETRANGE', key, '0', '49')
end

local function is_claimable(head)
  local begin = string.sub(head, 1, 5)
  return #head == 50 and (begin == '\139bwe\2' or begin == '\139bwe\3' or begin == '\139bwe\4' or begin == '\139bwe\5')
end

-- The offset and the size of the tags, if these 52 bytes begin an entry that can have tags.
local function tags_in(head)
  local begin = string.sub(head, 1, 5)
  if #head == 52 and (begin == '\139bwe\3' or begin == '\139bwe\4' or begin == '\139bwe\5') then
    return begin == '\139bwe\5' and 61 or 52, struct.unpack('<I2', head, 51)
  end
end

-- Whether a claimable header is that of a placeholder.
local function is_placeholder(head)
  return string.byte(head, 6) % 4 >= 2
end

local function is_vacant(head)
  return is_claimable(head) and is_placeholder(head)
end

-- Whether it is the header of a placeholder or a failure. Neither is an entry to readers.
local function has_no_value(head)
  return is_claimable(head) and string.byte(head, 6) % 8 >= 2
end

local function claim_of(head)
  return is_claimable(head) and string.sub(head, 31, 38) or NOBODY
end

-- The claim after an update or a touch of its stale value: `mark` is VOIDED or TOUCHED. See ClaimMark in envelope/header.rs.
local VOIDED, TOUCHED = 'void', 'kept'
local function marked(claim, mark)
  if claim == NOBODY or string.sub(claim, 5) == (mark == VOIDED and TOUCHED or VOIDED) then
    return NOBODY
  end
  return string.sub(claim, 1, 4) .. mark
end

local function has_mark(holder, claim, mark)
  return holder == string.sub(claim, 1, 4) .. mark
end

-- The part of the header that identifies an entry, whatever its expiry and claim are now.
local function identity(head)
  return string.sub(head, 1, 22) .. string.sub(head, 43, 50)
end

local function set_expiry_and_claim(key, expires, claim)
  redis.call('SETRANGE', key, '22', struct.pack('<I8', expires) .. claim)
end

-- Makes the key last for at least this many ms, unless it has no expiry.
local function extend_ttl(key, ms)
  local left = redis.call('PTTL', key)
  if left >= 0 and left < ms then
    redis.call('PEXPIRE', key, string.format('%.0f', ms))
  end
end

-- Notifies waiters to read the entry again. The channel has the name of the key, so it is in the same slot.
local function notify_waiters(key, publish)
  -- The user may lack the right to the channel, and servers before 7.0 have no sharded channels.
  local heard = redis.pcall(publish, key, '')
  if type(heard) == 'table' and publish ~= 'PUBLISH' then
    redis.pcall('PUBLISH', key, '')
  end
end
