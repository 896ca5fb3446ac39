-- Runs the script that follows only if a token holds an exclusive lock. Otherwise it returns 0.
-- KEYS[2]: the lock.  ARGV: the token, and then the arguments of that script.
if redis.pcall('GET', KEYS[2]) ~= ARGV[1] then
  return 0
end
local ARGV = {unpack(ARGV, 2)}

