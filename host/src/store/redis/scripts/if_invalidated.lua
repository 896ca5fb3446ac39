-- Uses tag.lua, which runs before this.
-- Runs the script that follows only if a generation of a tag has ended. Otherwise it returns 0.
-- KEYS[2]: the tag.  ARGV: the generation, and then the arguments of that script.
if tag(KEYS[2]) == ARGV[1] then
  return 0
end
local ARGV = {unpack(ARGV, 2)}

