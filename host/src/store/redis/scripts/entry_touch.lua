-- Uses clock.lua and entry.lua, which run before this.
-- Restarts the expiry of an entry.
-- KEYS: the entry.
-- ARGV: the time to live in ms; after how many ms the value is due or ''; the tags that the entry must have, as they are
-- stored. The last one is left out if the entry has no envelope.
-- Returns 1, 0 for no entry, the bytes before the payload if the entry has other tags, or nothing if its envelope does not fit.
local key, kept, due, tags = KEYS[1], ARGV[1], tonumber(ARGV[2]), ARGV[3]
local start = redis.call('GETRANGE', key, '0', '51')
local head = tags and string.sub(start, 1, 50) or ''
if start == '' and redis.call('EXISTS', key) == 0 or has_no_value(head) then
  return 0
end
if tags and not is_claimable(head) and string.sub(head, 1, 5) ~= '\139bwe\1' then
  return false
end
local offset, size = tags_in(start)
if tags and offset and size > 0 then
  start = redis.call('GETRANGE', key, '0', string.format('%.0f', offset + size - 1))
  if string.sub(start, 51, 52) .. string.sub(start, offset + 1) ~= tags then
    return start
  end
end
-- The envelope says that the entry has the default expiry (envelope.rs), which would no longer be true.
if is_claimable(head) and string.sub(head, 39, 42) == '\255\255\255\255' then
  return false
end
-- An entry without a stale period gets none, because it can be a counter or a marker.
if due and (not is_claimable(head) or struct.unpack('<I8', head, 23) == 0) then
  kept, due = ARGV[2], nil
end
-- This comes first, because a full server accepts it, and then lets the script finish.
redis.call('PEXPIRE', key, kept)
if is_claimable(head) then
  set_expiry_and_claim(key, due and millis() + due or 0, marked(claim_of(head), TOUCHED))
end
return 1
