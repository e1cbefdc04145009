/** Version of the data layout on the servers. Changes when older nodes could not work with the new layout. */
export const LAYOUT = 1;

/**
 * Refuses a node with other settings, unless it is a **successor**: both settings list one server, and no session is live. With
 * several servers, each would decide alone, and two settings could each get some.
 *
 * A successor stores its settings with `open` or `recover`, so only when no node can rely on a lease under the former ones. Until then
 * the state keeps its meaning for those, also in the script of an earlier release.
 */
const OTHER_SETTINGS = `
local former, formerGuardMs
if not empty and storedDigest ~= digest then
  local theirs = call('HGET', stateKey, 'configuration')
  local last = call('ZREVRANGE', prefix .. 'sessions', '0', '0')[1]
  local live = last and call('PTTL', prefix .. 'session:' .. last) ~= -2 and last
  former = isAlone == 'true' and not live and cjson.decode(theirs)
  if not former or former.layout ~= ${LAYOUT} or #former.servers ~= 1 then return { 'misconfigured', theirs, live or nil } end
  formerGuardMs = math.ceil(former.ttlMs * (1 + former.clockRateBound) + former.serverStepMs)
end`;

/**
 * First part of the script: the setup that runs for every request. `KEYS[1]` is the key of the server's state, and all other keys
 * are derived from it. `ARGV[1]` is a list of strings that each end with a zero byte. `nonce` is unique, and names a new guard.
 *
 * Numbers are converted to strings with the Lua function `whole`, because Lua's `tostring` would round a 16-digit token.
 */
export const STATE = String.raw`
local call, stateKey = redis.call, KEYS[1]
local prefix = string.sub(stateKey, 1, -6) -- without "state"
local digest, ttlText, guardMs, acceptReplicas, isAlone, nonce, kind, session, connection = struct.unpack('sssssssss', ARGV[1])
local ttl = ttlText + 0

-- As integers where these have 64 bits: that spares the formatting of floats.
local wholeFormat = struct.size('l') == 8 and '%d' or '%.0f'
local function whole(number)
  return string.format(wholeFormat, number)
end

local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local storedDigest, storedId, storedSwitches, needsFloor, from, seen, floor, max =
  unpack(call('HMGET', stateKey, 'digest', 'replication', 'switches', 'needsFloor', 'from', 'seen', 'floor', 'max'))
-- Adding 0 parses a number once, and tonumber twice.
needsFloor, from, seen, floor, max = needsFloor ~= '0', (from or 0) + 0, (seen or 0) + 0, (floor or 0) + 0, (max or 0) + 0
local empty = not storedDigest

-- Before anything is written: the times of somebody with another configuration mean nothing here.${OTHER_SETTINGS}

local replication = call('INFO', 'replication')
if string.find(replication, 'role:slave', 1, true) then return redis.error_reply('READONLY it is a replica') end
if acceptReplicas ~= 'true' and not string.find(replication, 'connected_slaves:0', 1, true) then
  local _, backups = string.gsub(replication, ',port=0,', '')
  local listed = (string.match(replication, 'connected_slaves:(%d+)') or 0) + 0
  if listed > backups then return redis.error_reply('HASREPLICAS it has replicas') end
end

local nowText = whole(now)
local update = { 'seen', nowText }

-- Which run of which server this is. The identity of the process alone would miss one that was a replica for a while, and came
-- back with the data of another, which may have missed the last writes: a replica that becomes a primary gets a second
-- replication id. The first one is never the same in two runs, or before and after such a change. So as long as it is, there is
-- nothing to look at. It changes for less, too: when a primary gets its first replica, and when it has had none for an hour, which
-- also takes the second one away, and leaves zeros. Then it is the same run if nobody has made a replica of it meanwhile.
local run, isOther
local hasId = storedId and storedId ~= '' and storedSwitches
if not (hasId and string.find(replication, 'master_replid:' .. storedId .. '\r', 1, true)) then
  local process = string.match(call('INFO', 'server'), 'run_id:(%w+)')
  if not process then return redis.error_reply('ERR rollcall: INFO server tells no run_id') end
  local second = string.match(replication, 'master_replid2:(%w+)') or ''
  local storedRun, commands, switches = call('HGET', stateKey, 'run'), call('INFO', 'commandstats'), 0
  for _, command in ipairs({ 'replicaof', 'slaveof', 'failover' }) do
    switches = switches + (string.match(commands, 'cmdstat_' .. command .. ':calls=(%d+)') or 0)
  end
  run, switches = process .. '/' .. second, whole(switches)
  local isSwitched = storedSwitches and storedSwitches ~= switches
  local hasLostSecond = storedSwitches and string.find(second, '^0+$') and string.match(storedRun or '', '^%w+') == process
  isOther = isSwitched or (storedRun ~= run and not hasLostSecond)
  local id = string.match(replication, 'master_replid:(%w+)') or ''
  update = { 'replication', id, 'switches', switches, 'run', run, unpack(update) }
end

-- If the former settings call for a guard, a successor begins one of that length. It needs a floor, so that the
-- successor's pauses, which may be silences by the former ttlMs, do not begin it again.
local mustExtend
if former and needsFloor then
  local guard, extended, extendedMs = unpack(call('HMGET', stateKey, 'guard', 'extendedGuard', 'extendedMs'))
  mustExtend = guardMs + 0 > (extended == guard and extendedMs + 0 or formerGuardMs)
elseif former then
  mustExtend = now - seen > former.ttlMs / 2 or now < from + formerGuardMs
end

if isOther or mustExtend or now < seen or now - seen > ttl / 2 then
  local mayBeRestored = needsFloor or isOther
  needsFloor = mayBeRestored or former ~= nil
  local guard = (run or call('HGET', stateKey, 'run')) .. '/' .. nonce
  local isSilence = not needsFloor and now > seen and seen >= from + guardMs
  -- With the guard's id, because the script of an earlier release begins guards without knowing of these fields.
  if isSilence then update = { 'silentGuard', guard, 'silentSince', whole(seen), unpack(update) } end
  from = now
  if former then
    -- A restored snapshot may be older than the last change of settings, so the successor's own leases may still be in use.
    local extendedMs = math.max(formerGuardMs, guardMs + 0)
    if mayBeRestored then from = now + extendedMs - formerGuardMs end
    update = { 'extendedGuard', guard, 'extendedMs', whole(extendedMs), unpack(update) }
  end
  update = { 'guard', guard, 'from', whole(from), 'needsFloor', needsFloor and '1' or '0', unpack(update) }
end

-- The first write. When its memory is used up Redis refuses that, unless it is one that can take none; and lets pass what comes
-- after one that did. So whatever keeps or frees something is carried out all the same, and only new votes are refused.
local written, full = redis.pcall('HSET', stateKey, unpack(update)), nil
if type(written) == 'table' and written.err then
  if not string.find(written.err, 'OOM', 1, true) then return written end
  full = written.err
  call('DEL', prefix .. 'none')
  call('HSET', stateKey, unpack(update))
end

-- An empty server hears nodes with any settings, and each may still hold names. So all wait for the longest guard among them.
-- Those with a shorter one add their TTL, or both kinds would configure the servers at the same moment, and each get some.
local longestMs = empty and (call('HGET', stateKey, 'longestGuard') or 0) + 0
local isShorter = empty and longestMs > guardMs + 0
if empty and not isShorter then call('HSET', stateKey, 'longestGuard', guardMs) end
local periodMs = formerGuardMs or (isShorter and longestMs + ttl) or guardMs
local guardLeftMs = math.max(0, from + periodMs - now)

-- Floor and highest token are stored as soon as they change: should the script fail half-way, no token is forgotten.
local function raise(field, current, token)
  if token <= current then return current end
  call('HSET', stateKey, field, whole(token))
  return token
end

-- How long a session has left, or false if it has ended. No key expires while a script runs.
-- 0 is alive: 1. in its last millisecond a session is there with 0 left; 2. a rival is given its vote; 3. it is renewed in the
-- same millisecond; 4. both count on the vote.
local function lifeOf(session)
  local left = call('PTTL', prefix .. 'session:' .. session)
  return left ~= -2 and math.max(0, left)
end
`;
