import { MAX_TOKEN } from "../../../../lease/limits.ts";

/** Decides an `acquire`. A waiter that is first in the queue is served, even if its reservation has run out. */
const ACQUIRE = `
local place, ahead = 0, 0
if ticket >= 0 and not isOwn and not full then
  if waiters > 0 then queues().enter(name, session, claim, ticket)
  else place = queues().append(name, session, claim, ticket) end
end
if waiters > 0 then place, ahead = queues().placeOf(name, session, claim) end
local turn, turnMs
if ahead > 0 and not isOwn and not rivalMs then turn, turnMs = queues().turnOf(name) end
if rivalMs then
  result = { 'held', holder, heldClaim, whole(heldToken), call('HGET', key, 'value'), rivalMs, whole(place), ahead }
elseif turn and turn ~= queues().waiterOf(session, claim) then
  place, ahead = queues().placeOf(name, session, claim)
  result = { 'reserved', turnMs, whole(place), ahead, queues().sessionOf(turn) }
elseif full and not holder then
  result = { 'full', full }
else
  token = math.max(number, floor + 1, heldToken + 1)
  if token > ${MAX_TOKEN} then
    result, token = { 'exhausted' }, nil
  elseif token ~= number then
    result = { 'granted', whole(token) }
  end
  if token and ticket > 0 and not isOwn then queues().endTurnOfOthers(name, session, claim) end
end`;

const RELEASE = `
if isOwn then
  floor = raise('floor', floor, heldToken)
  call('DEL', key)
  changed[#changed + 1] = 'v' .. name
end
if waiters > 0 then
  if number == 1 and queues().leave(name, queues().waiterOf(session, claim)) then waiters = waiters - 1 end
  local turn = waiters > 0 and not rivalMs and queues().turnOf(name)
  if turn then result = queues().sessionOf(turn) end
end`;

/**
 * Executes the items in `ARGV[2]` for a live session, and sets `reply`. An item's `number` is its proposal, token or `leave` flag.
 * Its handler may set `result`, and `token` to store a vote.
 *
 * - `vote:<name>`: a hash of session, claim, token and value. It does not expire, but is dead once its session has ended.
 *
 * The usual results are numbers, which are cheapest to parse: 1 for a vote with the proposed token, 0 for a released name
 * without waiters. If all results are the usual one, the reply is only their count.
 */
export const VOTES = `
local format, replyKind, usual = '<I4c0Bc0dI4c0', 'confirmed', 1
if kind == 'acquire' then format, replyKind = '<I4c0Bc0dI4c0d', 'acquired' end
if kind == 'release' then format, replyKind, usual = '<I4c0Bc0B', 'released', 0 end
local items, at, results, isUsual, changed, lastToken, tokenText = ARGV[2], 1, {}, true, {}
while at <= #items do
  -- The last value is where the next item begins.
  local name, claim, number, value, ticket, last = struct.unpack(format, items, at)
  at = last or ticket or value
  local key = prefix .. 'vote:' .. name
  local holder, heldClaim, heldToken
  -- Most names to acquire have no vote, which one field tells sooner than three.
  if kind ~= 'acquire' or call('HGET', key, 'session') then
    holder, heldClaim, heldToken = unpack(call('HMGET', key, 'session', 'claim', 'token'))
  end
  heldToken = (heldToken or 0) + 0
  local isOwn = holder == session and heldClaim == claim
  local rivalMs = holder and not isOwn and lifeOf(holder)
  local waiters = replyKind ~= 'confirmed' and call('ZCARD', prefix .. 'queue:' .. name) or 0
  local result, token = usual, nil
  if kind == 'acquire' then ${ACQUIRE}
  elseif kind == 'release' then ${RELEASE}
  elseif kind == 'attach' then
    if rivalMs or (full and not holder) then result = 0 else token = number end
    if rivalMs and not full then queues().putFirst(name, session, claim) end
  elseif not isOwn then -- confirm
    result = 0
  elseif number > heldToken then
    max = raise('max', max, number)
    call('HSET', key, 'token', whole(number))
  end
  if token then
    -- The bound of a name never goes down.
    if heldToken > token then floor = raise('floor', floor, heldToken) end
    -- The names of one request mostly get the same token.
    if token ~= lastToken then max, lastToken, tokenText = raise('max', max, token), token, whole(token) end
    call('HSET', key, 'session', session, 'claim', claim, 'token', tokenText, 'value', value)
    changed[#changed + 1] = 'v' .. name
  end
  results[#results + 1] = result
  isUsual = isUsual and result == usual
end
-- Should the script fail before this, a vote still dies with its session, and its key stays until the name is taken again.
if #changed > 0 then call(kind == 'release' and 'SREM' or 'SADD', prefix .. 'names:' .. session, unpack(changed)) end
reply = isUsual and #results or { replyKind, results }`;
