-- The information about a held lock: {last fence or '', number of waiters, number of holders, the clock in microseconds},
-- followed by five values for each holder: its share as in shared.lua or '-', its label or '', the digest of its token, the
-- remaining time of its lease in ms or -1, its fence or ''.

local OURS = '^' .. string.rep('[0-9a-f]', 32) .. '@(.*)$'

local function lock_info(fence, queue, count)
  local kept = redis.pcall('GET', fence)
  local last = type(kept) == 'string' and string.match(kept, '^%d+')
  local waiters = redis.pcall('ZCARD', queue)
  local time = redis.call('TIME')
  return {last or '', type(waiters) == 'number' and waiters or 0, count, time[1] .. string.sub('00000' .. time[2], -6)}
end

local function add_holder(info, share, token, left, fence)
  -- Tokens of this library are 32 hexadecimal digits, '@' and a label. The reader checks the label.
  local parts = {share, string.match(token, OURS) or '', redis.sha1hex(token), left, fence}
  for _, part in ipairs(parts) do
    info[#info + 1] = part
  end
end
