-- Uses clock.lua, which runs before this.
-- The key of a fence holds the last fence of a lock, followed by notes of equal length, newest first. A note is a space, a sign and
-- the first digits of a token or digest; the chance that two begin alike is 1 in 2^64. The signs: '-' for a token that released the
-- lock, '!' for one that was given up without having it, '~' for the digest of one whose lock was broken.
-- Eight notes are kept. Pinned notes follow them, with the sign '?', for tokens whose requests may still arrive.
local DIGITS, NOTES, PINNED = '%-16.16s', 8 * 18, 32 * 18

-- The largest integer that Lua numbers hold exactly.
local MOST = 9007199254740991

-- How long the fence is kept after the lease, in ms. By then the clock has passed it, unless the clock was set back by more.
-- release_fast.lua, release_batch.lua, extend_fence_ttl.lua and FENCE_RETENTION in Rust have the same number.
local RETENTION = 300000

-- Returns the fence and the notes, or no fence and the error to return. The error names this key rather than the lock's.
local function read_fence(key)
  local kept = redis.pcall('GET', key)
  if not kept then
    return '0', ''
  end
  if type(kept) == 'table' then
    if string.find(kept.err, 'WRONGTYPE', 1, true) then
      return nil, redis.error_reply('BADFENCE this key is reserved for the fence of a lock, and is not a string')
    end
    return nil, kept
  end
  local fence, notes = string.match(kept, '^(%d+)(.*)$')
  if fence and tonumber(fence) > MOST then
    return nil, redis.error_reply('BADFENCE this key is reserved for the fence of a lock, and its number is too large for one')
  end
  -- A value that is not a number counts as lost.
  return fence or '0', notes or ''
end

-- A note can also be a whole token without a sign: it stands for a release.
local function is_noted(notes, sign, token)
  local first = string.format(DIGITS, token)
  return string.find(notes, ' ' .. sign .. first, 1, true) ~= nil or sign == '-' and string.find(notes, ' ' .. first, 1, true) ~= nil
end

-- Whether the token was released or given up, so that an attempt with it comes too late.
local function is_settled(notes, token)
  return string.find(notes, string.format(DIGITS, token), 1, true) ~= nil
end

-- Adds a note. Only the last few are kept, because they are only for requests that were lost or late.
local function with_note(notes, sign, token)
  if is_noted(notes, sign, token) then
    return notes
  end
  return ' ' .. sign .. string.format(DIGITS, token) .. string.sub(notes, 1, NOTES - 18) .. string.sub(notes, NOTES + 1)
end

-- Adds a note that the releases of a busy lock do not push out. Copies of it fill up the other notes.
local function with_pinned_note(notes, token)
  local note, pinned = ' ?' .. string.format(DIGITS, token), string.sub(notes, NOTES + 1)
  if is_noted(pinned, '?', token) then
    return notes
  end
  return string.sub(notes .. string.rep(note, 8), 1, NOTES) .. note .. string.sub(pinned, 1, PINNED - 18)
end

-- Whether a release of this token may have been pushed out of the notes.
local function may_be_forgotten(notes, token)
  return #notes >= NOTES and not is_noted(notes, '!', token)
end

-- Fences follow the clock, so they rise even if the last one was lost, for example in a failover. They also follow the last one, so
-- they rise even if the clock was set back.
local function next_fence(last)
  return math.max(last + 1, micros())
end

-- A fence as text. Without '%.0f', a number of this size would get an exponent.
local function digits(fence)
  return string.format('%.0f', fence)
end

-- Stores the fence and notes of a lock that is held for a lease in ms, or '' for no end. Held locks are found by the keys of
-- their fences.
local function write_fence(key, fence, notes, lease)
  if lease == '' then
    redis.call('SET', key, fence .. notes)
  else
    redis.call('SET', key, fence .. notes, 'PX', digits(RETENTION + lease))
  end
end
