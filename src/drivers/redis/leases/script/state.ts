/**
 * First part of the script: the setup that runs for every request. `KEYS[1]` is the key of the server's state, and all other keys
 * are derived from it. `ARGV` starts with the request kind, the configuration digest, `ttlMs` and `guardMs` (both integers), and
 * a unique string for naming a new guard.
 *
 * Numbers are converted to strings with the Lua function `whole`, because Lua's `tostring` would round a 16-digit token.
 */
export const STATE = `
local stateKey = KEYS[1]
local prefix = string.sub(stateKey, 1, -6) -- without "state"
local kind, digest, ttl, guardMs, nonce = ARGV[1], ARGV[2], tonumber(ARGV[3]), tonumber(ARGV[4]), ARGV[5]

-- As integers where these have 64 bits: that spares the formatting of floats.
local wholeFormat = string.format('%d', 2 ^ 40) == '1099511627776' and '%d' or '%.0f'
-- The names of one request mostly have the same token.
local lastNumber, lastText
local function whole(number)
  if number ~= lastNumber then lastNumber, lastText = number, string.format(wholeFormat, number) end
  return lastText
end

local time = redis.call('TIME')
local now = tonumber(time[1]) * 1000 + math.floor(tonumber(time[2]) / 1000)
local stored = redis.call('HMGET', stateKey, 'digest', 'run', 'guard', 'from', 'needsFloor', 'seen', 'floor', 'max',
  'replication', 'switches', 'silentGuard', 'silentSince')
local silentGuard, silentSince = stored[11], stored[12]
local guard, from, needsFloor = stored[3], tonumber(stored[4]) or 0, stored[5] ~= '0'
local seen, floor, max = tonumber(stored[6]) or 0, tonumber(stored[7]) or 0, tonumber(stored[8]) or 0
local empty = not stored[1]

-- Before anything is written: the times of somebody with another configuration mean nothing here.
if not empty and stored[1] ~= digest then
  return { 'misconfigured', redis.call('HGET', stateKey, 'configuration') }
end

local replication = redis.call('INFO', 'replication')
if string.find(replication, 'role:slave', 1, true) then return redis.error_reply('READONLY it is a replica') end

-- Which run of which server this is. The identity of the process alone would miss one that was a replica for a while, and came
-- back with the data of another, which may have missed the last writes: a replica that becomes a primary gets a second
-- replication id. The first one is never the same in two runs, or before and after such a change. So as long as it is, there is
-- nothing to look at. It changes for less, too: when a primary gets its first replica, and when it has had none for an hour, which
-- also takes the second one away, and leaves zeros. Then it is the same run if nobody has made a replica of it meanwhile.
-- (INFO server takes 10 us.)
local replicationId = string.match(replication, 'master_replid:(%w+)', string.find(replication, 'master_replid:', 1, true)) or ''
local run, switches, isOther = stored[2], stored[10], false
if replicationId == '' or stored[9] ~= replicationId or not switches then
  local process = string.match(redis.call('INFO', 'server'), 'run_id:(%w+)')
  if not process then return redis.error_reply('ERR rollcall: INFO server tells no run_id') end
  local second = string.match(replication, 'master_replid2:(%w+)') or ''
  run, switches = process .. '/' .. second, 0
  local commands = redis.call('INFO', 'commandstats')
  for _, command in ipairs({ 'replicaof', 'slaveof', 'failover' }) do
    switches = switches + (tonumber(string.match(commands, 'cmdstat_' .. command .. ':calls=(%d+)')) or 0)
  end
  switches = whole(switches)
  local isSwitched = stored[10] and stored[10] ~= switches
  local hasLostSecond = stored[10] and string.find(second, '^0+$') and string.match(stored[2] or '', '^%w+') == process
  isOther = isSwitched or (stored[2] ~= run and not hasLostSecond)
end

local isAsStored = run == stored[2] and replicationId == stored[9] and switches == stored[10]
if isOther or now < seen or now - seen > ttl / 2 then
  isAsStored = false
  needsFloor = needsFloor or isOther
  local isSilence = not needsFloor and now > seen and seen >= from + guardMs
  guard, from = run .. '/' .. nonce, now
  -- With the guard's id, because the script of an earlier release begins guards without knowing of these fields.
  if isSilence then silentGuard, silentSince = guard, whole(seen) end
end
seen = now

local function remember(call)
  if isAsStored then return call('HSET', stateKey, 'seen', whole(seen)) end
  return call('HSET', stateKey, 'seen', whole(seen), 'replication', replicationId, 'switches', switches, 'run', run,
    'guard', guard, 'from', whole(from), 'needsFloor', needsFloor and '1' or '0',
    'silentGuard', silentGuard or '', 'silentSince', silentSince or '0')
end

-- The first write. When its memory is used up Redis refuses that, unless it is one that can take none; and lets pass what comes
-- after one that did. So whatever keeps or frees something is carried out all the same, and only new votes are refused.
local first, full = remember(redis.pcall), nil
if type(first) == 'table' and first.err then
  if not string.find(first.err, 'OOM', 1, true) then return first end
  full = first.err
  redis.call('DEL', prefix .. 'none')
  remember(redis.call)
end

-- From its beginning, not to an end that was stored: as long as there is no configuration, whoever asks may have another one,
-- and whoever waits longest is right.
local function guardLeftMs()
  return math.max(0, from + guardMs - now)
end

local function guarded()
  local wait = guardLeftMs()
  if wait == 0 and not needsFloor then return nil end
  -- Both ends of the uptime are cut to seconds, so it may be a second less.
  local uptime = string.match(redis.call('INFO', 'server'), 'uptime_in_seconds:(%d+)')
  -- Empty for as long as it runs, or emptied a moment ago.
  if string.find(redis.call('INFO', 'commandstats'), 'cmdstat_flush', 1, true) then uptime = nil end
  return { 'guarded', guard, wait, needsFloor and 1 or 0, empty and 1 or 0,
    math.max(0, (tonumber(uptime) or 0) - 1) * 1000, math.max(0, now - from) }
end

-- Floor and highest token are stored as soon as they change: should the script fail half-way, no token is forgotten.
local function raiseFloor(token)
  if token > floor then
    floor = token
    redis.call('HSET', stateKey, 'floor', whole(floor))
  end
end

local function raiseMax(token)
  if token > max then
    max = token
    redis.call('HSET', stateKey, 'max', whole(max))
  end
end
`;
