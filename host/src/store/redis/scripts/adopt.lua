-- Uses clock.lua and fence.lua, which run before this.
-- Transfers the lock from the old token to the new one, with a new fence. The old token no longer holds it, no matter how many
-- programs have it.
-- KEYS: the lock, its fence.  ARGV: the old token, the new one.
-- Returns {fence, remaining time in ms, or -1 for a lock without lease}, or {} if neither token holds the lock.
local old, new = ARGV[1], ARGV[2]
local holder = redis.call('GET', KEYS[1])
local last, notes = read_fence(KEYS[2])
if not last then
  return notes
end
local fence = tonumber(last)

-- A repetition after a lost reply.
if holder == new and fence ~= 0 then
  return {fence, redis.call('PTTL', KEYS[1])}
end
-- A new token that was released already comes too late, and the old token keeps the lock.
if holder ~= new and (holder ~= old or is_settled(notes, new)) then
  return {}
end

-- The lock is written first: a server that is out of memory refuses only the first write of a script, and then nothing has changed.
redis.call('SET', KEYS[1], new, 'KEEPTTL')
fence = next_fence(fence)
-- An attempt with the old token may still be in transit, and must find that it comes too late.
local left = redis.call('PTTL', KEYS[1])
write_fence(KEYS[2], digits(fence), with_pinned_note(with_note(notes, '!', old), old), left < 0 and '' or left)
return {fence, left}
