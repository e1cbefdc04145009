import { createHash } from "node:crypto";
import { SHARDS } from "../../../features/objects/shards.ts";
import type { RequestTime } from "../../../features/objects/stores/request.ts";
import type { Argument } from "../client/connection.ts";
import { RedisFailure } from "./failure.ts";

export const KEY_PREFIX = "rollcall:objects:";

/**
 * Expiry of the key of an object without a state, which only records the current claim. After a claim, it outlasts any activation
 * that never saves. After a deletion, it outlasts any older request that may still be in flight.
 */
const EMPTY_TTL_MS = { claimed: 30 * 86_400_000, deleted: 600_000 } as const;

export interface Commands {
  /** Strings in the reply are Buffers. @throws RedisFailure */
  command(request: RequestTime, name: string, ...args: readonly Argument[]): Promise<unknown>;
}

/** A Lua script and its SHA-1 hash for `EVALSHA`. */
export interface Script {
  readonly source: string;
  readonly sha: string;
}

function script(source: string): Script {
  return { source, sha: createHash("sha1").update(source).digest("hex") };
}

/** A state of this size may take long to send over a slow link. */
const LARGE_BYTES = 65_536;

/** Returns the last argument of a save, which is its state, if that is large. */
export function largeStateIn(args: readonly unknown[]): Uint8Array | undefined {
  const state = args.at(-1);
  return state instanceof Buffer && state.length >= LARGE_BYTES ? state : undefined;
}

/** Runs a script by its hash, and falls back to its source on NOSCRIPT, as after a restart. The first attempt then had no effect. */
export async function runScript(
  commands: Commands,
  request: RequestTime,
  { sha, source }: Script,
  keys: readonly string[],
  args: readonly Argument[],
): Promise<unknown> {
  // Send the source right away, so that a large state is never sent twice.
  if (largeStateIn(args) !== undefined)
    return commands.command(request, "EVAL", source, keys.length, ...keys, ...args);
  try {
    return await commands.command(request, "EVALSHA", sha, keys.length, ...keys, ...args);
  } catch (error) {
    if (!(error instanceof RedisFailure && error.code === "NOSCRIPT")) throw error;
    return commands.command(request, "EVAL", source, keys.length, ...keys, ...args);
  }
}

const DAMAGED = "return redis.error_reply('DAMAGED The key ' .. KEYS[1] .. ' does not hold a valid object')";

/**
 * Parses the hash field `about`: the fencing data (turn, seq, token), followed by version, alarm and shard if there is a state.
 * One combined field takes half the memory of separate ones.
 */
const READ = `
local about = redis.call('HGET', KEYS[1], 'about') or '0 0 0 '
local turn, seq, token, record = string.match(about, '^(%d+) (%d+) (%d+) (.*)$')
if not turn then ${DAMAGED} end
`;

/**
 * Claims an object. KEYS: the object's hash. ARGV: the fencing token, or an empty string.
 *
 * Claim numbers (`turn`) are the time in microseconds, so a server that has lost its latest data does not reuse one. If the
 * object's number is not in the past, the next is higher by a step that another server is unlikely to repeat.
 *
 * `PERSIST` needs no memory, and Redis does not refuse a script for memory after its first write. So objects can be claimed and
 * read while the server is full.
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
if record == '' then redis.call('PEXPIRE', KEYS[1], ${EMPTY_TTL_MS.claimed}) end
return {turn, record, state or ''}
`);

/**
 * Saves an object. KEYS: the object's hash, and the prefix of its type's alarm sets (one sorted set per shard). ARGV: turn, seq,
 * the object's key, then version, alarm and shard as one string, and the state. The last two are empty for a deletion.
 *
 * Without the second key, a save that changes the alarm does nothing and replies `alarm`.
 *
 * A deletion starts with a command that needs no memory, so that it works on a full server. Any other save starts with one that a
 * full server refuses.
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
  redis.call('PEXPIRE', KEYS[1], ${EMPTY_TTL_MS.deleted})
else
  redis.call('HSET', KEYS[1], 'about', about, 'state', ARGV[5])
  if record == '' then redis.call('PERSIST', KEYS[1]) end
end
if before then redis.call('ZREM', KEYS[2] .. beforeShard, ARGV[3]) end
if after then redis.call('ZADD', KEYS[2] .. afterShard, after, ARGV[3]) end
return 'saved'
`);

/**
 * Lists the shards with due alarms. KEYS: the prefix of a type's alarm sets, and any other key of the type. ARGV: the latest due
 * time.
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

/** Reads an object without claiming it, and replies like `CLAIM`. KEYS: the object's hash. */
export const PEEK = script(`${READ}
local state = redis.call('HGET', KEYS[1], 'state')
if (record == '') ~= (state == false) then ${DAMAGED} end
return {turn, record, state or ''}
`);

/**
 * One step of a scan for the objects that have a state. As a script, it reaches the type's server in a cluster. KEYS: the prefix of
 * the type's hashes, and any other key of the type, as for `DUE_SHARDS`. ARGV: the cursor, the count, and the two prefixes of
 * `encodePrefixes`. Replies with the next cursor, the server's run id, and the keys.
 */
export const LIST = script(`
local found = redis.call('SCAN', ARGV[1], 'MATCH', string.gsub(KEYS[1], '%p', '\\\\%0') .. '*', 'COUNT', ARGV[2])
local info = redis.pcall('INFO', 'server')
local reply = {found[1], type(info) == 'string' and string.match(info, 'run_id:(%x+)') or ''}
for _, name in ipairs(found[2]) do
  local key = string.sub(name, #KEYS[1] + 1)
  if string.sub(key, 1, #ARGV[3]) == ARGV[3] or string.sub(key, 1, #ARGV[4]) == ARGV[4] then
    local about = redis.pcall('HGET', name, 'about')
    if type(about) ~= 'string' or not string.match(about, '^%d+ %d+ %d+ $') then reply[#reply + 1] = key end
  end
end
return reply
`);

/** Runs INFO. KEYS: any key on the target server. Replies nil if scripts may not call INFO. */
export const INFO = script(`
local info = redis.pcall('INFO')
return type(info) == 'string' and info
`);

/** Only finds the server of a key. KEYS: that key. */
export const NOTHING = script("return 0");
