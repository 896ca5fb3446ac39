-- Uses clock.lua and entry.lua, which run before this.
-- Stores values whose entries still have their claim, and notifies their waiters. The others are left to entry_fill.lua.
-- KEYS: the entries.
-- ARGV: the bytes of each, PUBLISH, and then once for all or once for each: the claim, the time to live in ms or '', after how many
-- ms it is due or ''.
-- Returns the positions of the entries that were not stored, from 1.
local call, count, left = redis.call, #KEYS, {}
local publish, terms, step = ARGV[count + 1], count + 2, #ARGV > count + 4 and 3 or 0
for position = 1, count do
  local key, claim, kept, due = KEYS[position], ARGV[terms], ARGV[terms + 1], ARGV[terms + 2]
  terms = terms + step
  -- As in entry_fill_fast.lua.
  if call('GETRANGE', key, '30', '37') == claim then
    if kept == '' then
      call('SET', key, ARGV[position])
    else
      call('SET', key, ARGV[position], 'PX', kept)
    end
    if due ~= '' then
      set_expiry_and_claim(key, millis() + tonumber(due), NOBODY)
    end
    notify_waiters(key, publish)
  else
    left[#left + 1] = position
  end
end
return left
