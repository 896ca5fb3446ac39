-- Adds a cost to the backlog of a rate limiter's key (rate.rs). The key holds the time at which its backlog ends, and expires then.
-- Each time is a pair of microseconds and further ticks, because numbers are exact only up to 2^53. They are packed, because
-- text made from a number loses digits.
-- KEYS: the key.  ARGV: the ticks of a microsecond, the cost and the tolerance, packed together.
-- Returns the backlog from before, without its ticks if these are 0; or nothing if the key holds other data.
local ticks, cost, cost_ticks, tolerance, tolerance_ticks = struct.unpack('<I4I8I4I8I4', ARGV[1])
local time, state = redis.call('TIME'), redis.call('GET', KEYS[1])
local now, backlog, backlog_ticks = time[1] * 1000000 + time[2], 0, 0
if state then
  if #state ~= 12 then
    return false
  end
  local ends, ends_ticks = struct.unpack('<I8I4', state)
  if ends >= 2 ^ 53 or ends_ticks >= ticks then
    return false
  end
  if ends >= now then
    backlog, backlog_ticks = ends - now, ends_ticks
  end
end
-- The state to store is the sum of this time and the cost.
local sum, sum_ticks = tolerance, tolerance_ticks
local is_allowed = backlog < tolerance or backlog == tolerance and backlog_ticks <= tolerance_ticks
if is_allowed then
  sum, sum_ticks = backlog, backlog_ticks
end
sum, sum_ticks = sum + cost, sum_ticks + cost_ticks
if sum_ticks >= ticks then
  sum, sum_ticks = sum + 1, sum_ticks - ticks
end
-- The tolerance and the cost are a complete refill. A backlog is longer only if the clock was set back.
local is_too_long = backlog > sum or backlog == sum and backlog_ticks > sum_ticks
if is_too_long then
  backlog, backlog_ticks = sum, sum_ticks
end
if is_too_long or is_allowed and cost + cost_ticks > 0 then
  -- The expiry is rounded up, and counts from a whole millisecond that has passed.
  local kept = sum / 1000 + 2
  redis.call('SET', KEYS[1], struct.pack('<I8I4', now + sum, sum_ticks), 'PX', string.format('%d', kept))
end
return backlog_ticks == 0 and backlog or {backlog, backlog_ticks}
