-- Replaces an entry that is still as the caller has read it.
-- KEYS: the entry.  ARGV: the new bytes, their time to live in ms or '', and the bytes that were read unless there was no entry.
-- Returns 1, or 0 if the entry has changed.
if redis.call('GET', KEYS[1]) ~= (ARGV[3] or false) then
  return 0
end
if ARGV[2] == '' then
  redis.call('SET', KEYS[1], ARGV[1])
else
  redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
end
return 1
