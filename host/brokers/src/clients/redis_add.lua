-- Adds an entry unless the message is a duplicate, and trims the stream.
-- KEYS: the stream, and the dedup key. ARGV: that key's lifetime in ms, the length or '', the fields.
local stream, dedup, length = KEYS[1], ARGV[1] ~= '0' and KEYS[2], ARGV[2] ~= '' and ARGV[2]

local function add()
  -- Unlike EXISTS, this fails early if the user may not write the key.
  if dedup and redis.call('set', dedup, '', 'XX', 'KEEPTTL') then return 'duplicate' end
  local arguments = length and { stream, 'MAXLEN', '~', length, '*', unpack(ARGV, 3) } or { stream, '*', unpack(ARGV, 3) }
  local entry = redis.call('xadd', unpack(arguments))
  -- A script is not rolled back, so this comes second: a key without its entry would lose the message.
  if dedup then redis.call('set', dedup, '', 'PX', ARGV[1]) end
  return entry
end

local function sortable(id) return (id:gsub('%d+', function(part) return ('0'):rep(20 - #part) .. part end)) end
-- Returns how many entries it has removed.
local function trim()
  if length then return redis.call('xtrim', stream, 'MAXLEN', '~', length) end
  local excess, oldest = redis.call('xlen', stream) - 1000000, '18446744073709551615-0'
  if excess < 100 then return 0 end
  for _, info in ipairs(redis.call('xinfo', 'groups', stream)) do
    local name, pending, last_read = info[2], info[6], info[8]
    local needed = pending > 0 and redis.call('xpending', stream, name, '-', '+', 1)[1][1] or last_read
    if sortable(needed) < sortable(oldest) then oldest = needed end
  end
  return redis.call('xtrim', stream, 'MINID', '~', oldest, 'LIMIT', math.min(excess, 10000))
end

local added, entry = pcall(add)
if not added then
  -- A full Redis still allows a trim. After any trim, it lets the script exceed its limit, so one that frees nothing must end it.
  if not (entry.err or entry):find('OOM') then error(entry, 0) end
  local trimmed, removed = pcall(trim)
  if not trimmed or removed == 0 then error(entry, 0) end
  return add()
end
if length or entry == 'duplicate' then return entry end
local trimmed, failure = pcall(trim)
return trimmed and entry or { entry, failure.err or failure }
