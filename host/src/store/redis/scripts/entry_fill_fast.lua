-- The usual case of entry_fill.lua, which runs after this: the entry still has the claim. It comes before the shared functions,
-- because defining them takes a third of the time. A claim is 64 random bits, so no other bytes at its place are equal to it.
if ARGV[1] ~= '' and not ARGV[5] and redis.call('GETRANGE', KEYS[1], '30', '37') == ARGV[1] then
  if ARGV[4] then
    redis.call('SET', KEYS[1], ARGV[2], 'PX', ARGV[4])
  else
    redis.call('SET', KEYS[1], ARGV[2])
  end
  -- A cluster sends each message to all replicas of the shard, which costs more than the value. Waiters subscribe at the primary.
  if ARGV[3] ~= 'PUBLISH' and redis.pcall('PUBSUB', 'SHARDNUMSUB', KEYS[1])[2] == 0 then
    return 1
  end
  -- As notify_waiters in entry.lua.
  if type(redis.pcall(ARGV[3], KEYS[1], '')) == 'table' and ARGV[3] ~= 'PUBLISH' then
    redis.pcall('PUBLISH', KEYS[1], '')
  end
  return 1
end

