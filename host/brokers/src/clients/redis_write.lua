-- Runs commands unless they are a duplicate.
-- KEYS: their keys, then the dedup key unless its lifetime is 0. ARGV: that lifetime in ms, the hash and the field of each
-- of the two conditions, '1' to run a duplicate too, the type of each key, and each command after its number of words.
local count, dedup, commands = #KEYS, ARGV[1] ~= '0' and KEYS[#KEYS], {}
if dedup then
  if redis.call('set', dedup, '', 'XX', 'KEEPTTL') and ARGV[6] ~= '1' then return 'duplicate' end
  count = count - 1
end
for i = 1, count do
  local found = ARGV[6 + i] ~= '' and redis.call('type', KEYS[i]).ok
  if found and found ~= 'none' and found ~= ARGV[6 + i] then
    return { err = 'WRONGTYPE the key ' .. KEYS[i] .. ' is a ' .. found .. ', not a ' .. ARGV[6 + i] }
  end
  if KEYS[i] == ARGV[4] and found == 'hash' and redis.call('hexists', ARGV[4], ARGV[5]) == 0 then return 'duplicate' end
end
if ARGV[2] ~= '' and redis.call('hexists', ARGV[2], ARGV[3]) == 1 then
  return { err = 'BUSY waiting while ' .. ARGV[2] .. ' has the field ' .. ARGV[3] }
end
local at = 7 + count
while ARGV[at] do
  local command = { unpack(ARGV, at + 1, at + ARGV[at]) }
  if redis.acl_check_cmd and not redis.acl_check_cmd(unpack(command)) then
    return { err = 'NOPERM this user may not run ' .. command[1] }
  end
  commands[#commands + 1], at = command, at + 1 + #command
end
for _, command in ipairs(commands) do redis.call(unpack(command)) end
if dedup then redis.call('set', dedup, '', 'PX', ARGV[1]) end
return 'written'
