import { RESERVATION_MS, WAITERS_PER_NAME } from "../../../../lease/limits.ts";

/** Maximum number of dead waiters that one request removes from queues. Later requests remove the rest. */
const DEAD_WAITERS_PER_REQUEST = 512;

/**
 * Second part of the script: queues. Most requests meet no waiter, so `queues()` creates these functions on first use.
 *
 * - `queue:<name>`: a sorted set of waiters, scored by ticket. A waiter is its session, a zero byte, and its claim in 16 digits.
 *   Redis orders equal tickets by that string, so by session and then claim.
 * - `turn:<name>`: a hash with the waiter that the name is reserved for, and the end of the reservation.
 *
 * A dead waiter is removed when it reaches the front of the queue, or when its session is cleaned up. So `ahead` may include
 * recently dead waiters. That lengthens a polling interval, or lets a drain give up a name early.
 */
export const QUEUES = String.raw`
local loaded
local function queues()
  if loaded then return loaded end
  local deadWaiters = ${DEAD_WAITERS_PER_REQUEST}

  local function waiterOf(session, claim)
    return session .. '\0' .. string.rep('0', 16 - #claim) .. claim
  end

  local function sessionOf(waiter)
    return string.sub(waiter, 1, -18)
  end

  local function placed(waiter, name)
    return 'q' .. string.sub(waiter, -16) .. name
  end

  local function leave(name, waiter)
    if call('ZREM', prefix .. 'queue:' .. name, waiter) == 0 then return false end
    call('SREM', prefix .. 'names:' .. sessionOf(waiter), placed(waiter, name))
    if call('HGET', prefix .. 'turn:' .. name, 'waiter') == waiter then
      call('DEL', prefix .. 'turn:' .. name)
    end
    return true
  end

  local function first(name)
    while true do
      local waiter = call('ZRANGE', prefix .. 'queue:' .. name, '0', '0')[1]
      if not waiter or deadWaiters == 0 or lifeOf(sessionOf(waiter)) then return waiter end
      deadWaiters = deadWaiters - 1
      leave(name, waiter)
    end
  end

  -- Adds a new waiter, and returns its ticket. Without a ticket of its own, it goes behind the one given as last.
  local function append(name, session, claim, ticket, last)
    local waiter = waiterOf(session, claim)
    if ticket == 0 then ticket = (last or 0) + 1 end
    call('ZADD', prefix .. 'queue:' .. name, whole(ticket), waiter)
    call('SADD', prefix .. 'names:' .. session, placed(waiter, name))
    return ticket
  end

  local function enter(name, session, claim, ticket)
    local queue, waiter = prefix .. 'queue:' .. name, waiterOf(session, claim)
    first(name)
    local known = call('ZSCORE', queue, waiter)
    if known then
      if ticket > tonumber(known) then call('ZADD', queue, whole(ticket), waiter) end
      return
    end
    if call('ZCARD', queue) >= ${WAITERS_PER_NAME} then return end
    append(name, session, claim, ticket, ticket == 0 and call('ZREVRANGE', queue, 0, 0, 'WITHSCORES')[2])
  end

  -- An ordinary ticket and reservation, so that the script of an earlier release respects them too.
  local function putFirst(name, session, claim)
    local waiter = waiterOf(session, claim)
    call('ZADD', prefix .. 'queue:' .. name, '0', waiter)
    call('SADD', prefix .. 'names:' .. session, placed(waiter, name))
    call('HSET', prefix .. 'turn:' .. name, 'waiter', waiter, 'until', whole(now + ttl))
  end

  -- Its ticket, 0 if it has none; and how many are before it, all if it has none.
  local function placeOf(name, session, claim)
    local queue, waiter = prefix .. 'queue:' .. name, waiterOf(session, claim)
    local ticket = call('ZSCORE', queue, waiter)
    if not ticket then return 0, call('ZCARD', queue) end
    return tonumber(ticket), call('ZRANK', queue, waiter)
  end

  -- A skipped waiter has returned. The reservation of the next one would run out while the name is held.
  local function endTurnOfOthers(name, session, claim)
    local turn = prefix .. 'turn:' .. name
    if call('HGET', turn, 'waiter') ~= waiterOf(session, claim) then call('DEL', turn) end
  end

  -- For whom the name, which is free, is kept; and for how much longer.
  local function turnOf(name)
    local turn = prefix .. 'turn:' .. name
    while true do
      local waiter = first(name)
      if not waiter then return nil end
      local kept = call('HMGET', turn, 'waiter', 'until')
      local ends = tonumber(kept[2])
      if kept[1] ~= waiter then
        ends = now + ${RESERVATION_MS}
        call('HSET', turn, 'waiter', waiter, 'until', whole(ends))
      end
      -- Waiters ask again after this time. The end is further off for a holder, or if the clock was set back.
      local left = math.min(ends - now, ${RESERVATION_MS})
      if left > 0 then return waiter, left end
      -- Whoever has not come has died, as a rule, and with it those of the same session that are next in line.
      local session = sessionOf(waiter)
      repeat
        leave(name, waiter)
        deadWaiters = math.max(deadWaiters - 1, 0)
        waiter = first(name)
      until not waiter or deadWaiters == 0 or sessionOf(waiter) ~= session
    end
  end

  loaded = { waiterOf = waiterOf, sessionOf = sessionOf, leave = leave, enter = enter, placeOf = placeOf, turnOf = turnOf,
    append = append, putFirst = putFirst, endTurnOfOthers = endTurnOfOthers }
  return loaded
end
`;
