-- Keeps the fence for five minutes after the lease, because held locks are found by the keys of their fences. Most leases
-- are renewed every few seconds, so a difference of up to half of that is ignored.
local function extend_fence_ttl(fence, lease)
  local retention = 300000
  -- The value of another program must not get an expiry.
  if fence and redis.call('PTTL', fence) < retention / 2 + lease and type(redis.pcall('GET', fence)) == 'string' then
    redis.call('PEXPIRE', fence, string.format('%.0f', retention + lease))
  end
end

