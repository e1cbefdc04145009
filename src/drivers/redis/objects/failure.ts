import { messageOf } from "../../../kernel/errors/errors.ts";
import { isReplyError } from "../client/connection.ts";

/** Advice for the operator, by Redis error code. */
const REMEDIES: ReadonlyMap<string, string> = new Map([
  ["OOM", "It is full: no new states can be saved. Raise `maxmemory`, or delete other data."],
  ["READONLY", "It is a replica, which accepts no writes. Use its primary."],
  ["MASTERDOWN", "It is a replica that has lost its primary. Use the primary."],
  ["MISCONF", "It cannot save its data to disk, and so refuses all writes. Repair the disk."],
  ["NOREPLICAS", "It has lost its replicas, and `min-replicas-to-write` forbids writes without them."],
  ["LOADING", "It is still loading its data. Wait until it is ready."],
  ["NOAUTH", "It needs a password. Add it to the URL, as in redis://user:password@host:6379."],
  ["NOPERM", "Allow the commands that docs/redis.md lists."],
  ["MOVED", "It belongs to a Redis Cluster. Pass a `Cluster` client of ioredis instead of a URL."],
  [
    "TRYAGAIN",
    "The slot of this object type is migrating. Saves that change an alarm wait until it has moved.",
  ],
  ["DAMAGED", "Restore the key from a backup, or delete it to start the object without its state."],
  ["WRONGTYPE", "Another program has written to the keys of the objects. Use another `namespace`."],
  ["CLUSTERDOWN", "Some servers of the cluster are down."],
]);

/** Redis 6 puts this before the error of a command in a script. It hides the code `READONLY`, by which a store notices a failover. */
const REDIS_6_SCRIPT_PREFIX =
  /^ERR Error running script \(call to \w+\): (@user_script: ?\d+: )+-?(?=[A-Z]+ )/;

/** A Redis command failed, or its outcome is unknown. */
export class RedisFailure extends Error {
  /** The Redis error code, such as `OOM`. Undefined if the server did not reply. */
  readonly code: string | undefined;

  constructor(message: string, code?: string) {
    super(message);
    this.name = "RedisFailure";
    this.code = code;
  }
}

/**
 * Converts a client error to one that an operator can act on. The original is not kept, because `ioredis` attaches the command,
 * including the object's state.
 *
 * @param label the server's address, without a password
 */
export function explain(error: unknown, label: string): RedisFailure {
  // A `Cluster` that gives up reports the last answer only in its message, after a class name that minifiers change.
  const last = /^Too many Cluster redirections\. Last error: (?!Error:)[\w$]+: ([A-Z]+ .*)$/s.exec(
    messageOf(error),
  )?.[1];
  const message = last ?? messageOf(error);
  const isAnswer = last !== undefined || isReplyError(error);
  if (!isAnswer) return new RedisFailure(`The connection to Redis ${label} failed: ${message}`);
  // Strip the suffix "script: …, on @user_script:62.", which means nothing to users.
  const answer = message
    .replace(/ script: [0-9a-f]{40}, on @user_script:\d+\.?$/, "")
    .replace(REDIS_6_SCRIPT_PREFIX, "");
  // After TRYAGAIN, a `Cluster` asks random servers, so its last answer is often a redirection. The command has not run.
  const [code = ""] = /^(?:ASK|MOVED) /.test(last ?? "") ? ["TRYAGAIN"] : answer.split(" ", 1);
  const remedy = REMEDIES.get(code) ?? "Check its log.";
  return new RedisFailure(
    `Redis ${label} answered with an error: ${answer.replace(/\.$/, "")}. ${remedy}`,
    code,
  );
}

export function unlessForbidden(error: unknown): undefined {
  if (error instanceof RedisFailure && error.code === "NOPERM") return undefined;
  throw error;
}

/** Also passes over a command that the server does not know, which is how most managed servers hide one. */
export function unlessUnavailable(error: unknown): undefined {
  return error instanceof RedisFailure && error.code === "ERR" ? undefined : unlessForbidden(error);
}
