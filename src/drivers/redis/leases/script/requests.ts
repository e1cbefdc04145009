import { MAX_TOKEN } from "../../../../lease/limits.ts";

/**
 * Last part of the script: the request handlers. From `ARGV[6]` on, `recover` takes the guard, the floor, the `first` flag and
 * the full configuration. Session requests take the session, the connection number, and all items in one argument. `read` takes
 * names.
 *
 * The common results are numbers, which are cheapest to parse: 1 for a vote with the proposed token, 0 for a released name
 * without waiters. If all results of a request are the common one, only their count is sent.
 */
export const REQUESTS = `
local function recover()
  local isOver = now >= from + guardMs or (ARGV[8] == '1' and empty)
  if needsFloor and guard == ARGV[6] and isOver then
    raiseFloor(tonumber(ARGV[7]))
    raiseMax(floor)
    needsFloor, from, empty = false, 0, false
    redis.call('HSET', stateKey, 'needsFloor', '0', 'from', '0', 'digest', digest, 'configuration', ARGV[9])
  end
  return guarded() or { 'ready', whole(max) }
end

local function acquire(session, name, claim, proposal, value, ticket)
  -- Most names have no vote, which one field tells sooner than three.
  local vote = redis.call('HGET', prefix .. 'vote:' .. name, 'session') and voteOf(name)
  local isLive = vote and isAlive(vote.session)
  local isOwn = isLive and vote.session == session and vote.claim == claim
  if ticket >= 0 and not isOwn and not full then enter(name, session, claim, ticket) end
  local number, ahead = placeOf(name, session, claim)
  if isLive and not isOwn then
    return { 'held', vote.session, vote.claim, whole(vote.token), valueOf(name), leftMs(vote.session), whole(number), ahead }
  end
  -- Who comes when it is first in line is served, even if it has let its reservation run out.
  if not isOwn and ahead > 0 then
    local turn, left = turnOf(name)
    if turn and turn ~= waiterOf(session, claim) then
      number, ahead = placeOf(name, session, claim)
      return { 'reserved', left, whole(number), ahead, sessionOf(turn) }
    end
  end
  if full and not vote then return { 'full', full } end
  local token = math.max(proposal, boundOf(vote) + 1)
  if token > ${MAX_TOKEN} then return { 'exhausted' } end
  setVote(name, vote, session, claim, token, value)
  return token == proposal and 1 or { 'granted', whole(token) }
end

local function confirm(session, name, claim, token)
  local vote = voteOf(name)
  if not vote or vote.session ~= session or vote.claim ~= claim then return 0 end
  if token > vote.token then
    raiseMax(token)
    redis.call('HSET', prefix .. 'vote:' .. name, 'token', whole(token))
  end
  return 1
end

local function attach(session, name, claim, token, value)
  local vote = voteOf(name)
  if vote and isAlive(vote.session) and (vote.session ~= session or vote.claim ~= claim) then return 0 end
  if full and not vote then return 0 end
  setVote(name, vote, session, claim, token, value)
  return 1
end

local function release(session, name, claim, leaves)
  local vote = voteOf(name)
  if vote and vote.session == session and vote.claim == claim then
    deleteVote(name, vote)
    changed[#changed + 1] = 'v' .. name
    vote = nil
  end
  if redis.call('ZCARD', prefix .. 'queue:' .. name) == 0 then return 0 end
  if leaves == 1 then leave(name, waiterOf(session, claim)) end
  if vote and isAlive(vote.session) then return 0 end
  local turn = turnOf(name)
  return turn and sessionOf(turn) or 0
end

local function read(name)
  local vote = liveVoteOf(name)
  if not vote then return { 'none' } end
  return { 'vote', vote.session, vote.claim, whole(vote.token), valueOf(name), leftMs(vote.session) }
end

-- Each item is a name and a claim, and then what the format says. Behind them struct.unpack gives where the next one begins.
local function each(session, format, carryOut, usual)
  local items, results, at, isUsual = ARGV[8], {}, 1, true
  format = '<I4c0Bc0' .. format
  while at <= #items do
    local name, claim, first, second, third, fourth = struct.unpack(format, items, at)
    at = fourth or third or second -- the last that it gave
    local result = carryOut(session, name, claim, first, second, third)
    results[#results + 1] = result
    isUsual = isUsual and result == usual
  end
  if #changed > 0 then redis.call(kind == 'release' and 'SREM' or 'SADD', prefix .. 'names:' .. session, unpack(changed)) end
  return isUsual and #results or results
end

local function renew(session, connection)
  keep(session, connection)
  -- Sessions that were alive before the silence and have not been renewed since. No session is cleaned up during a guard.
  if guardLeftMs() > 0 and silentGuard == guard and
    not redis.call('ZRANGEBYSCORE', prefix .. 'sessions', silentSince, '(' .. whole(from + ttl), 'LIMIT', '0', '1')[1] then
    from = 0
    redis.call('HSET', stateKey, 'from', '0')
  end
  return { 'kept', now, whole(max), guardLeftMs() }
end

local function inSession()
  local session, connection = ARGV[6], ARGV[7]
  if kind == 'open' then return renew(session, connection) end
  local key = prefix .. 'session:' .. session
  local last = redis.call('GET', key)
  if not last then return { 'noSession' } end
  if tonumber(connection) < tonumber(last) then return { 'stale' } end
  if kind == 'renew' then return renew(session, connection) end
  if kind == 'acquire' or kind == 'attach' then
    keep(session, connection)
  elseif connection ~= last then
    redis.call('SET', key, connection, 'KEEPTTL')
  end
  if kind == 'acquire' then
    return { 'acquired', each(session, 'dI4c0d', acquire, 1) }
  elseif kind == 'confirm' then
    return { 'confirmed', each(session, 'dI4c0', confirm, 1) }
  elseif kind == 'attach' then
    return { 'confirmed', each(session, 'dI4c0', attach, 1) }
  elseif kind == 'release' then
    return { 'released', each(session, 'B', release, 0) }
  elseif kind == 'close' then
    redis.call('DEL', key)
    redis.call('ZADD', prefix .. 'sessions', '0', session)
    leftOf[session] = -2
    return { 'closed' }
  end
  return redis.error_reply('ERR rollcall: no such request')
end

if kind == 'recover' then return recover() end
local out = guarded()
if out then
  local grantsNothing = kind == 'renew' or kind == 'release' or kind == 'close'
  if grantsNothing and not needsFloor and isAlive(ARGV[6]) then return inSession() end
  return out
end
local reply
if kind == 'status' then
  reply = { 'ready', whole(max) }
elseif kind == 'read' then
  local votes = {}
  for at = 6, #ARGV do votes[at - 5] = read(ARGV[at]) end
  reply = { 'read', votes }
else
  reply = inSession()
end
clearAway()
return reply
`;
