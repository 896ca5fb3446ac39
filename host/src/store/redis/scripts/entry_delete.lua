-- Uses entry.lua, which runs before this.
-- Deletes an entry, and notifies its waiters.
-- KEYS: the entry.  ARGV: PUBLISH or SPUBLISH.  Returns the number of deleted entries; a placeholder or failure does not count.
local head = redis.pcall('GETRANGE', KEYS[1], '0', '49')
if type(head) ~= 'string' then
  -- Another program's key, which is not a string. It is deleted too.
  head = ''
end
-- Not DEL, which blocks the server while it frees a large value.
local deleted = redis.call('UNLINK', KEYS[1])
if claim_of(head) ~= NOBODY then
  notify_waiters(KEYS[1], ARGV[1])
end
return has_no_value(head) and 0 or deleted
