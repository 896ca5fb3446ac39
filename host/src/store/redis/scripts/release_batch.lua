-- Uses `alone`, which is release.lua as a function of its keys and arguments.
-- Releases the locks of several callers, without places that are given up or next. The usual cases are those of release_fast.lua
-- without waiters, and share three commands.
-- KEYS: all locks, then all fences, all queues, all sets of live clients, all prefixes of channels.
-- ARGV: for each lock the token, or '' to skip it.
-- Returns for each lock the reply of release.lua, or nil if it failed: sent alone, the request gets its own error.
local count, replies, free, fences = #ARGV, {}, {}, {}
local found = redis.call('MGET', unpack(KEYS, 1, 2 * count))
local no_queues = redis.call('EXISTS', unpack(KEYS, 2 * count + 1, 3 * count)) == 0
for at = 1, count do
  local token, kept = ARGV[at], found[count + at]
  local note = ' -' .. string.sub(token, 1, 16)
  replies[at] = false
  if found[at] == token and #token >= 16 and kept and #kept % 18 == 16 and not string.find(kept, note, 17, true)
    and (no_queues or redis.call('EXISTS', KEYS[2 * count + at]) == 0) then
    local pinned = #kept > 160 and string.sub(kept, 161) or ''
    free[#free + 1], fences[at] = KEYS[at], string.sub(kept, 1, 16) .. note .. string.sub(kept, 17, 142) .. pinned
  end
end
-- The first write. A server that is out of memory does not refuse this one, and no later one of this script.
if free[1] then
  redis.call('DEL', unpack(free))
end
for at, fence in pairs(fences) do
  redis.call('SET', KEYS[count + at], fence, 'PX', '300000')
  replies[at] = 1
end
-- These come last: they may change the fence of a lock that is here twice.
for at = 1, count do
  if not replies[at] and ARGV[at] ~= '' then
    local keys = {KEYS[at], KEYS[count + at], KEYS[2 * count + at], KEYS[3 * count + at], KEYS[4 * count + at]}
    local done, reply = pcall(alone, keys, {ARGV[at], 'PUBLISH'})
    replies[at] = done and reply
  end
end
return replies
