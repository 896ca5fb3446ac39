-- Uses tag.lua, which runs before this. `alone` is entry_fill.lua.
-- Stores a value if its tags still have their generations, and has the tags last as long as the value.
-- KEYS: the entry, and its tags.  ARGV: their generations as one text, and then the arguments of entry_fill.lua.
-- Returns 1, or 0 if a tag has another generation or the value may not replace the entry.
for position = 2, #KEYS do
  if tag(KEYS[position]) ~= string.sub(ARGV[1], 8 * position - 15, 8 * position - 8) then
    return 0
  end
end
-- The value comes first, because a full server refuses only the first write of a script.
if alone(KEYS, {unpack(ARGV, 2)}) == 0 then
  return 0
end
for position = 2, #KEYS do
  keep_tag(KEYS[position], tonumber(ARGV[5]))
end
return 1
