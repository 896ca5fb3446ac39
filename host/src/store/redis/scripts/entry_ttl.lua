-- Uses entry.lua, which runs before this.
-- Reads the remaining time of an entry in ms, -1 for no end, -2 for no entry. A placeholder or failure counts as no entry; its
-- remaining time comes second. For an entry with tags, it also returns the bytes before the payload.
-- KEYS: the entry.
local head = redis.pcall('GETRANGE', KEYS[1], '0', '51')
if type(head) ~= 'string' then
  return redis.call('PTTL', KEYS[1])
end
local offset, size = tags_in(head)
head = string.sub(head, 1, 50)
if has_no_value(head) then
  return {-2, redis.call('PTTL', KEYS[1])}
end
local left = redis.call('PTTL', KEYS[1])
if offset then
  return {left, redis.call('GETRANGE', KEYS[1], '0', string.format('%.0f', offset + size - 1))}
end
return left
