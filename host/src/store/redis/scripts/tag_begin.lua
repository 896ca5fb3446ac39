-- Uses clock.lua and tag.lua, which run before this.
-- Reads the generation of a tag, and begins one if it has none (envelope/tags.rs).
-- KEYS: the tag.  ARGV: a new generation, the time to live of the tagged entry in ms or ''.
-- Returns the generation, and how many microseconds ago the tag was invalidated, or -1.
local key, fresh, kept = KEYS[1], ARGV[1], tonumber(ARGV[2])
local generation, invalidated = tag(key)
if generation == NONE then
  generation = fresh
  local state = fresh .. struct.pack('<I8', invalidated)
  if kept then
    -- Longer than needed, as in keep_tag.
    redis.call('SET', key, state, 'PX', string.format('%.0f', math.max(2 * kept, redis.call('PTTL', key))))
  else
    redis.call('SET', key, state)
  end
else
  keep_tag(key, kept)
end
return {generation, invalidated > 0 and math.max(0, micros() - invalidated) or -1}
