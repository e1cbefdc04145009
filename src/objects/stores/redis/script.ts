import { createHash } from "node:crypto";
import type { Argument } from "../../../clients/redis/connection.ts";
import { SHARDS } from "../../shards.ts";
import type { RequestTime } from "../request.ts";
import { RedisFailure } from "./failure.ts";

export const KEY_PREFIX = "rollcall:objects:";

/**
 * An object without a state has an entry that only says whose saves count. It goes after so long: after a claim, when no activation
 * can live any more that never saved anything; after a deletion, when nothing can be on its way any more that is older.
 */
const EMPTY_MS = { claimed: 30 * 86_400_000, deleted: 600_000 } as const;

export interface Commands {
  /** Texts in the answer are bytes. @throws RedisFailure */
  command(request: RequestTime, name: string, ...args: readonly Argument[]): Promise<unknown>;
}

/** A script, and what Redis knows it by. */
export interface Script {
  readonly source: string;
  readonly sha: string;
}

function script(source: string): Script {
  return { source, sha: createHash("sha1").update(source).digest("hex") };
}

/** A state of this size may take long to send over a slow link. */
const LARGE_BYTES = 65_536;

/** The state of a save, which is its last argument, if it is large. */
export function largeStateIn(args: readonly unknown[]): Uint8Array | undefined {
  const state = args.at(-1);
  return state instanceof Buffer && state.length >= LARGE_BYTES ? state : undefined;
}

/** A server that was restarted has lost its scripts, and has done nothing when it says so. */
export async function runScript(
  commands: Commands,
  request: RequestTime,
  { sha, source }: Script,
  keys: readonly string[],
  args: readonly Argument[],
): Promise<unknown> {
  // With its source, so that a large state is never sent twice.
  if (largeStateIn(args) !== undefined)
    return commands.command(request, "EVAL", source, keys.length, ...keys, ...args);
  try {
    return await commands.command(request, "EVALSHA", sha, keys.length, ...keys, ...args);
  } catch (error) {
    if (!(error instanceof RedisFailure && error.code === "NOSCRIPT")) throw error;
    return commands.command(request, "EVAL", source, keys.length, ...keys, ...args);
  }
}

// The scripts reply with words: how numbers and nil arrive depends on the options of the client.

const DAMAGED = "return redis.error_reply('DAMAGED The key ' .. KEYS[1] .. ' does not hold a valid object')";

/**
 * `about` has the fence (turn, seq, token), then what belongs to the state: version, alarm and shard; nothing if there is none.
 * One field for all of it takes half the memory of one for each.
 */
const READ = `
local about = redis.call('HGET', KEYS[1], 'about') or '0 0 0 '
local turn, seq, token, record = string.match(about, '^(%d+) (%d+) (%d+) (.*)$')
if not turn then ${DAMAGED} end
`;

/**
 * KEYS: the object. ARGV: the token, or nothing.
 *
 * Turns are the time in microseconds, so a server that has lost its latest data gives none that it gave before. If the object's turn is
 * not in the past, the next is higher by a step that another server is unlikely to repeat.
 *
 * \`PERSIST\` needs no memory, and after a first write Redis lets a script have what it needs: objects can be
 * taken over and read while the server is full.
 */
export const CLAIM = script(`${READ}
if ARGV[1] ~= '' then
  if tonumber(ARGV[1]) < tonumber(token) then return 'superseded' end
  token = ARGV[1]
end
local state = redis.call('HGET', KEYS[1], 'state')
if (record == '') ~= (state == false) then ${DAMAGED} end
if state then redis.call('PERSIST', KEYS[1]) end
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]
turn = string.format('%.0f', now > tonumber(turn) and now or turn + 1 + time[2] % 100000)
redis.call('HSET', KEYS[1], 'about', turn .. ' 0 ' .. token .. ' ' .. record)
if record == '' then redis.call('PEXPIRE', KEYS[1], ${EMPTY_MS.claimed}) end
return {turn, record, state or ''}
`);

/**
 * KEYS: the object, and what the alarms of its type begin with: a sorted set for each shard. ARGV: turn, seq, the object's key, then
 * version, alarm and shard as one text, and the state; or nothing and nothing.
 *
 * Without the second key, it replies `alarm` to a save that changes the alarm, and does nothing.
 *
 * A deletion begins with what needs no memory, so that it works when the server is full; any other save begins with what is refused then.
 */
export const SAVE = script(`${READ}
if turn ~= ARGV[1] or tonumber(ARGV[2]) < tonumber(seq) then return 'superseded' end
local function alarmOf(text)
  local alarm, shard = string.match(text, '^%S+ (%S+) (%S+)$')
  if alarm ~= '-' then return alarm, shard end
end
local before, beforeShard, after, afterShard
if record ~= ARGV[4] then
  before, beforeShard = alarmOf(record)
  after, afterShard = alarmOf(ARGV[4])
  if (before or after) and not KEYS[2] then return 'alarm' end
end
about = turn .. ' ' .. ARGV[2] .. ' ' .. token .. ' ' .. ARGV[4]
if ARGV[4] == '' then
  redis.call('HDEL', KEYS[1], 'state')
  redis.call('HSET', KEYS[1], 'about', about)
  redis.call('PEXPIRE', KEYS[1], ${EMPTY_MS.deleted})
else
  redis.call('HSET', KEYS[1], 'about', about, 'state', ARGV[5])
  if record == '' then redis.call('PERSIST', KEYS[1]) end
end
if before then redis.call('ZREM', KEYS[2] .. beforeShard, ARGV[3]) end
if after then redis.call('ZADD', KEYS[2] .. afterShard, after, ARGV[3]) end
return 'saved'
`);

/**
 * KEYS: what the alarms of a type begin with, and any other key of the type. ARGV: the upper end of the range.
 *
 * The first key never exists. So while the slot migrates, Redis refuses the script, which would see only some of the alarms.
 */
export const DUE_SHARDS = script(`
local shards = {}
for shard = 0, ${SHARDS - 1} do
  if #redis.call('ZRANGEBYSCORE', KEYS[1] .. shard, '-inf', ARGV[1], 'LIMIT', 0, 1) > 0 then shards[#shards + 1] = shard end
end
return shards
`);

/** KEYS: any key of the server that is meant. Replies nil if scripts may not call INFO. */
export const INFO = script(`
local info = redis.pcall('INFO')
return type(info) == 'string' and info
`);
