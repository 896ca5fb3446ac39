-- Uses clock.lua and entry.lua, which run before this.
-- Claims an entry that is due to be computed and has no claim.
-- KEYS: the entry.
-- ARGV: the claim, its lease in ms, a placeholder with the claim or '' to set none, how many ms before its expiry an entry without
-- a claim counts as due, the identity of the caller's copy of the entry or '', the largest entry to send or ''.
-- Returns {0} for no entry, {1, bytes} for a value that is not due, {2, remaining time of the value in ms or -1 for no end, bytes}
-- for a claimed entry with a value, {2} for one without, {3, remaining lease in ms} if another client computes it, or {4, size} for
-- an entry that is too large to be sent, which is not claimed. Bytes that the caller has are omitted.
local key, claim, lease, placeholder, early, seen = KEYS[1], ARGV[1], tonumber(ARGV[2]), ARGV[3], tonumber(ARGV[4]), ARGV[5]
local largest = tonumber(ARGV[6])
local function is_too_large()
  return largest and redis.call('STRLEN', key) > largest
end

local head = header(key)
if head == '' then
  if placeholder == '' then
    return {redis.call('EXISTS', key), ''}
  end
  -- The key holds an empty value of another program.
  return redis.call('SET', key, placeholder, 'NX', 'PX', ARGV[2]) and {2} or {1, ''}
end
if not is_claimable(head) then
  if is_too_large() then
    return {4, redis.call('STRLEN', key)}
  end
  return {1, redis.call('GET', key)}
end
-- Read once, because this runs whenever an entry expires.
local holder = string.sub(head, 31, 38)
if is_placeholder(head) then
  if placeholder == '' then
    return {0}
  end
  -- 0.1.0 takes the expiry of a touched value for a lease, and gives it to the placeholder if it cannot read the value.
  if has_mark(holder, holder, TOUCHED) then
    redis.call('SET', key, placeholder, 'PX', ARGV[2])
  elseif holder ~= claim then
    return {3, redis.call('PTTL', key)}
  end
  redis.call('PEXPIRE', key, ARGV[2])
  return {2}
end

local bytes
if identity(head) ~= seen then
  if is_too_large() then
    return {4, redis.call('STRLEN', key)}
  end
  bytes = redis.call('GET', key)
end
local expires, now = struct.unpack('<I8', head, 23), millis()
if holder ~= NOBODY then
  early = 0
end
if holder ~= claim and (expires == 0 or expires - early > now) then
  return {1, bytes}
end
local answer = {2, redis.call('PTTL', key), bytes}
set_expiry_and_claim(key, now + lease, claim)
if placeholder ~= '' then
  extend_ttl(key, lease)
end
return answer
