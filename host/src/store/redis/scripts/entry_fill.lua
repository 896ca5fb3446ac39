-- Uses clock.lua and entry.lua, which run before this and after entry_fill_fast.lua.
-- Stores a value, and notifies the waiters of the entry.
-- KEYS: the entry.
-- ARGV: the claim that the entry must have or '', the bytes, PUBLISH or SPUBLISH, the time to live in ms or '', after how many ms
-- it is due or '' if the bytes have the expiry, 'late' to store it also if the key does not exist. Empty ones at the end are left out.
-- Returns 1, or 0 if it may not replace the entry.
local key, claim, bytes, kept, due = KEYS[1], ARGV[1], ARGV[2], ARGV[4] or '', ARGV[5] or ''
local head = header(key)
local holder = claim_of(head)
-- Another program may store an empty value there.
local gone = ARGV[6] == 'late' and head == '' and redis.call('EXISTS', key) == 0
if claim ~= '' and holder ~= claim and not has_mark(holder, claim, TOUCHED) and not gone then
  -- A repetition after a lost reply finds its own value.
  if head == string.sub(bytes, 1, 50) or is_claimable(head) and identity(head) == identity(bytes) then
    return 1
  end
  return 0
end
if kept == '' then
  redis.call('SET', key, bytes)
else
  redis.call('SET', key, bytes, 'PX', kept)
end
if due ~= '' then
  set_expiry_and_claim(key, millis() + tonumber(due), NOBODY)
end
if holder ~= NOBODY then
  notify_waiters(key, ARGV[3])
end
return 1
