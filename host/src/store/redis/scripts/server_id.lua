-- Tells which server a key leads to.
-- KEYS: any key. It is not used.
-- Returns the id of the server's process.
return string.match(redis.call('INFO', 'server'), 'run_id:(%x+)')
