import { VOTES } from "./votes.ts";

/** Maximum number of votes and tickets of ended sessions that one request cleans up. This adds about 0.2 ms to the request. */
const CLEARED_PER_REQUEST = 64;

/** Ends a guard period on `recover`, or refuses the request if the guard period forbids it. */
const GUARD = `
local upMs = 0
-- Empty for as long as it runs, or emptied a moment ago.
if (needsFloor or guardLeftMs > 0) and not string.find(call('INFO', 'commandstats'), 'cmdstat_flush', 1, true) then
  -- Both ends of the uptime are cut to seconds, so it may be a second less.
  upMs = math.max(0, (string.match(call('INFO', 'server'), 'uptime_in_seconds:(%d+)') or 0) - 1) * 1000
end
local mayBeUnused = empty
if isShorter and upMs < periodMs then mayBeUnused, upMs = false, 0 end

if kind == 'recover' and needsFloor then
  local guard, token, isFirst, configuration = unpack(ARGV, 2)
  if guard == call('HGET', stateKey, 'guard') and (guardLeftMs == 0 or (isFirst == '1' and mayBeUnused)) then
    max = raise('max', max, raise('floor', floor, token + 0))
    needsFloor, guardLeftMs = false, 0
    call('HSET', stateKey, 'needsFloor', '0', 'from', '0', 'digest', digest, 'configuration', configuration)
  end
end

local isGuarded = needsFloor or guardLeftMs > 0
local grantsNothing = kind == 'renew' or kind == 'release' or kind == 'close'
if needsFloor or (isGuarded and not (grantsNothing and lifeOf(session))) then
  -- The node compares the age with its own guard, so it is scaled to that.
  return { 'guarded', call('HGET', stateKey, 'guard'), guardLeftMs, needsFloor and 1 or 0, empty and 1 or 0,
    upMs, math.max(0, now - from) * guardMs / periodMs }
end
if kind == 'recover' then return { 'ready', whole(max) } end`;

/**
 * Reads the votes for the names in `ARGV`. Redis converts each table and string of a reply slowly, so the votes are packed into one
 * string. Each live session follows once, with the time that it has left. A vote begins with the session's number, or is only a 0.
 */
const READ = `
local votes, numbers = {}, {}
reply = { 'read', '' }
for at = 2, #ARGV do
  local vote = call('HMGET', prefix .. 'vote:' .. ARGV[at], 'session', 'claim', 'token', 'value')
  local holder = vote[1]
  local number = holder and numbers[holder]
  if holder and not number then
    local leftMs = lifeOf(holder)
    if leftMs then reply[#reply + 1] = { holder, leftMs } end
    number = leftMs and #reply - 2 or 0
    numbers[holder] = number
  end
  if holder and number > 0 then votes[at - 1] = struct.pack('<I4ddI4c0', number, vote[2], vote[3], #vote[4], vote[4])
  else votes[at - 1] = struct.pack('<I4', 0) end
end
reply[2] = table.concat(votes)`;

/** Executes a request of a live or new session, and sets `reply`. */
const IN_SESSION = `
if former and kind == 'open' then call('HSET', stateKey, 'from', '0', 'digest', digest, 'configuration', ARGV[2]) end
local isRenewal = kind == 'open' or kind == 'renew'
if isRenewal or kind == 'acquire' or kind == 'attach' then
  call('SET', sessionKey, connection, 'PX', ttlText)
  call('ZADD', sessions, whole(now + ttl), session)
elseif connection ~= latest then
  call('SET', sessionKey, connection, 'KEEPTTL')
end
if isRenewal then
  if isGuarded then
    local guard, silentGuard, silentSince = unpack(call('HMGET', stateKey, 'guard', 'silentGuard', 'silentSince'))
    -- Sessions that were alive before the silence and have not been renewed since. No session is cleaned up during a guard.
    if silentGuard == guard and not call('ZRANGEBYSCORE', sessions, silentSince, '(' .. whole(from + ttl), 'LIMIT', '0', '1')[1] then
      guardLeftMs = 0
      call('HSET', stateKey, 'from', '0')
    end
  end
  reply = { 'kept', now, whole(max), guardLeftMs }
elseif kind == 'close' then
  call('DEL', sessionKey)
  call('ZADD', sessions, '0', session)
  reply = { 'closed' }
else ${VOTES}
end`;

/** Deletes some votes and tickets of one ended session. */
const CLEAN_UP = String.raw`
local ended = not isGuarded and call('ZRANGEBYSCORE', sessions, '-inf', nowText, 'LIMIT', '0', '1')[1]
local leftMs = ended and lifeOf(ended)
if leftMs then
  -- The clock of the set is not the one that counts.
  call('ZADD', sessions, whole(now + leftMs), ended)
elseif ended then
  local attached = call('SPOP', prefix .. 'names:' .. ended, ${CLEARED_PER_REQUEST})
  for _, each in ipairs(attached) do
    if string.sub(each, 1, 1) == 'v' then
      local key = prefix .. 'vote:' .. string.sub(each, 2)
      local holder, token = unpack(call('HMGET', key, 'session', 'token'))
      if holder == ended then
        floor = raise('floor', floor, token + 0)
        call('DEL', key)
      end
    else
      queues().leave(string.sub(each, 18), ended .. '\0' .. string.sub(each, 2, 17))
    end
  end
  if #attached < ${CLEARED_PER_REQUEST} then call('ZREM', sessions, ended) end
end`;

/**
 * Last part of the script: the requests, whose own arguments begin at `ARGV[2]`.
 *
 * - `session:<id>`: the number of the session's latest connection. The key expires with the session.
 * - `sessions`: a sorted set of all sessions by expiry time. An ended session stays until its votes and tickets are cleaned up.
 * - `names:<id>`: what is attached to a session: `v<name>` for a vote, `q<claim><name>` for a ticket in a queue.
 */
export const REQUESTS = `${GUARD}
local sessions, sessionKey = prefix .. 'sessions', prefix .. 'session:' .. session
local reply
if kind == 'status' then
  reply = { 'ready', whole(max) }
elseif kind == 'read' then ${READ}
else
  local latest = kind == 'open' and connection or call('GET', sessionKey)
  if not latest then
    reply = { 'noSession' }
  elseif connection ~= latest and tonumber(connection) < tonumber(latest) then
    reply = { 'stale' }
  else ${IN_SESSION}
  end
end
${CLEAN_UP}
return reply
`;
