-- Runs acquire.lua, which comes before this as the function `alone`, for a lock that replicas are to confirm.
-- Returns {the fence, the reply to INFO replication} if it has taken the lock and may ask that, or else what acquire.lua returns.
local outcome = alone(KEYS, ARGV)
local report = type(outcome) == 'string' and redis.pcall('INFO', 'replication')
return type(report) == 'string' and {outcome, report} or outcome
