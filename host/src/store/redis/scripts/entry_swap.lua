-- Uses clock.lua and entry.lua, which run before this and after entry_swap_fast.lua.
-- Replaces or deletes an entry that is still as the caller has read it.
-- KEYS: the entry.
-- ARGV: the bytes that were read; the new bytes; PUBLISH or SPUBLISH; 'absent' if there was no entry, 'exact' to compare all bytes, or
-- 'envelope' to ignore expiry and claim; 'delete', 'keep', a time to live in ms or ''; after how many ms the value is due or ''.
-- The last three are left out if they are 'envelope', 'keep' and '', and the entry was read without a claim.
-- Returns 1, or 0 if the entry has changed.
local key, seen, bytes, compared, kept, due = KEYS[1], ARGV[1], ARGV[2], ARGV[4] or 'envelope', ARGV[5] or 'keep', ARGV[6] or ''
local head = stored and compared ~= 'exact' and string.sub(stored, 1, 50) or ''
local is_same = stored == (compared ~= 'absent' and seen)
  or is_claimable(head) and identity(head) == identity(seen) and string.sub(stored, 39) == string.sub(seen, 39)
if not is_same then
  return 0
end
if kept == 'delete' then
  redis.call('UNLINK', key)
elseif kept == 'keep' then
  redis.call('SET', key, bytes, 'KEEPTTL')
  if is_claimable(head) and not has_no_value(head) and is_claimable(string.sub(bytes, 1, 50)) then
    redis.call('SETRANGE', key, '22', string.sub(head, 23, 30) .. marked(claim_of(head), VOIDED))
  end
elseif kept == '' then
  redis.call('SET', key, bytes)
else
  redis.call('SET', key, bytes, 'PX', kept)
end
if due ~= '' then
  set_expiry_and_claim(key, millis() + tonumber(due), NOBODY)
end
if claim_of(head) ~= NOBODY then
  notify_waiters(key, ARGV[3])
end
return 1
