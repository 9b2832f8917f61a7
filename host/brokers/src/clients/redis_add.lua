-- Adds an entry unless the message is a duplicate, and trims the stream.
-- KEYS: the stream, and the dedup key. ARGV: that key's lifetime in ms, the length or '', the fields.
local stream, dedup = KEYS[1], ARGV[1] ~= '0' and KEYS[2]
-- Unlike EXISTS, this fails early if the user may not write the key.
if dedup and redis.call('set', dedup, '', 'XX', 'KEEPTTL') then return 'duplicate' end
local add = ARGV[2] == '' and { stream, '*', unpack(ARGV, 3) } or { stream, 'MAXLEN', '~', ARGV[2], '*', unpack(ARGV, 3) }
local entry = redis.call('xadd', unpack(add))
-- A script is not rolled back, so this comes second: a key without its entry would lose the message.
if dedup then redis.call('set', dedup, '', 'PX', ARGV[1]) end
if ARGV[2] ~= '' then return entry end

local function sortable(id) return (id:gsub('%d+', function(part) return ('0'):rep(20 - #part) .. part end)) end
local trimmed, failure = pcall(function()
  local excess, oldest = redis.call('xlen', stream) - 1000000, entry
  if excess < 100 then return end
  for _, info in ipairs(redis.call('xinfo', 'groups', stream)) do
    local name, pending, last_read = info[2], info[6], info[8]
    local needed = pending > 0 and redis.call('xpending', stream, name, '-', '+', 1)[1][1] or last_read
    if sortable(needed) < sortable(oldest) then oldest = needed end
  end
  redis.call('xtrim', stream, 'MINID', '~', oldest, 'LIMIT', math.min(excess, 10000))
end)
return trimmed and entry or { entry, failure.err or failure }
