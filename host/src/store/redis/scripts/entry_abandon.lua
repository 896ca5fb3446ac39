-- Uses clock.lua and entry.lua, which run before this.
-- Gives up a claim. A placeholder is deleted, and a value is due again after a pause.
-- KEYS: the entry.
-- ARGV: the claim, the pause in ms, PUBLISH or SPUBLISH, the remaining time of the value in ms from before the claim extended it,
-- or ''.
-- Returns 1, or 0 if the entry does not have the claim, or an update had voided it.
local key, claim, rest, left = KEYS[1], ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[4])
local head = header(key)
local holder = claim_of(head)
if has_mark(holder, claim, TOUCHED) then
  redis.call('SETRANGE', key, '30', NOBODY)
  return 1
end
if holder ~= claim and not has_mark(holder, claim, VOIDED) then
  return 0
end
if is_vacant(head) or left == 0 then
  redis.call('DEL', key)
else
  set_expiry_and_claim(key, millis() + rest, NOBODY)
  if left and redis.call('PTTL', key) > left then
    redis.call('PEXPIRE', key, ARGV[4])
  end
end
notify_waiters(key, ARGV[3])
return holder == claim and 1 or 0
