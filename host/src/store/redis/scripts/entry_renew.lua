-- Uses clock.lua and entry.lua, which run before this.
-- Renews the lease of a claim.
-- KEYS: the entry.  ARGV: the claim, its lease in ms from now on, a placeholder to replace a value with or ''.
-- Returns 1, or 0 if the entry does not have the claim.
local key, claim, lease, placeholder = KEYS[1], ARGV[1], tonumber(ARGV[2]), ARGV[3]
local head = header(key)
local holder = claim_of(head)
if has_mark(holder, claim, TOUCHED) then
  return 1
end
if holder ~= claim and not has_mark(holder, claim, VOIDED) then
  return 0
end
if is_vacant(head) then
  redis.call('PEXPIRE', key, ARGV[2])
elseif placeholder ~= '' then
  redis.call('SET', key, string.sub(placeholder, 1, 30) .. holder .. string.sub(placeholder, 39), 'PX', ARGV[2])
else
  set_expiry_and_claim(key, millis() + lease, holder)
  extend_ttl(key, lease)
end
return 1
