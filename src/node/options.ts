import { getHeapStatistics } from "node:v8";
import { z } from "zod";
import type { Bus } from "../bus/port.ts";
import { LONGEST_MS } from "../kernel/clock.ts";
import {
  type BusClosedError,
  InvalidArgumentError,
  type LimitExceededError,
  unknownOption,
} from "../kernel/errors.ts";
import { checkNodeName } from "../kernel/ids.ts";
import { strictObject, withoutCommon } from "../kernel/strict-object.ts";
import { isText, NAME_BYTES } from "../kernel/text.ts";
import { isRecord, valueAt } from "../kernel/unknown-fields.ts";
import { MAX_COMMANDS, MAX_SERVERS } from "../lease/limits.ts";
import type { LeaseStore } from "../lease/port.ts";
import { leaseTimes } from "../lease/settings.ts";
import type { FailureDetection } from "../machine/types.ts";
import { MAX_SCOPES } from "../monitor/limits.ts";
import { DEFAULT_TIMES } from "../monitor/settings.ts";
import { LOG_BYTES } from "../replication/limits.ts";
import { keepOldest } from "../resolve/resolvers.ts";
import type { Resolver } from "../resolve/types.ts";
import { type Logger, warningsToStderr } from "../runtime/logger.ts";
import { isAbortSignal } from "../runtime/option-checks.ts";

/** Why a message was not sent, though nothing is wrong with the arguments. */
export type Refusal = LimitExceededError | BusClosedError;

/** What `startNode` takes. Everything but the cluster has a default. */
export interface NodeOptions {
  /** Nodes meet if, and only if, cluster and secret agree. Any text of at most 512 bytes. */
  readonly cluster: string;
  /** Unique in the cluster. It stands in NATS subjects, where permissions can bind it. Default: the host's name and a random suffix. */
  readonly name?: string | undefined;
  /** Default: the embedded bus, for nodes on one machine. */
  readonly bus?: Bus | undefined;
  /**
   * The servers that grant the leases of strict names, such as `redisLeases(…)`. `startNode` does not wait for them, and they can
   * come and go later. Default: none, and every use of `strictNames` is a `NoLeasesError`.
   */
  readonly leases?: LeaseStore | undefined;
  /**
   * Signs every frame. An array holds the present secret and earlier ones that are still accepted: to change it, first add the
   * new one behind the old on every node, then put it in front, then drop the old.
   */
  readonly secret?: string | readonly string[] | undefined;
  /** Decides name clashes, in scopes that have no resolver of their own. Default: `keepOldest`. */
  readonly resolve?: Resolver | undefined;
  readonly failureDetection?: { readonly [K in keyof FailureDetection]?: number | undefined } | undefined;
  readonly limits?: { readonly [K in keyof Limits]?: number | undefined } | undefined;
  /** Shaped like pino's. Default: warnings and errors, one line each, on standard error. */
  readonly logger?: Logger | undefined;
  /**
   * Told of each message that cannot be sent now, because it is too large, too much waits for the bus, or the node has stopped.
   * `send`, `publish` and the broadcasts of topics then do not throw for that: the message is dropped, and counted as `refused`.
   */
  readonly onRefused?: ((error: Refusal) => void) | undefined;
  /** Aborting it stops the node. */
  readonly signal?: AbortSignal | undefined;
}

/** Shorter ones are guessed from a captured frame within hours. */
export const LEAST_SECRET_CHARS = 8;
const DEFAULT_ARBITER_TIMEOUT_MS = 3_000;
const DAY_MS = 86_400_000;
const KIB = 1024;
const MIB = 1024 * KIB;
const GIB = 1024 * MIB;

const whole = (least: number, most: number, unit: string) => {
  const error = `a whole number of ${unit} from ${least} to ${most}`;
  return z.number({ error }).int({ error }).min(least, { error }).max(most, { error });
};
const ms = (least: number) => whole(least, DAY_MS, "milliseconds");
/** A byte limit whose default is the heap limit of this process divided by `parts`. */
const heapShare = (parts: number) =>
  whole(KIB, 1024 * GIB, "bytes").default(() => Math.floor(getHeapStatistics().heap_size_limit / parts));
const like = <T>(holds: (value: unknown) => boolean, error: string) => z.custom<T>(holds, { error });
const SECRET = `a string of at least ${LEAST_SECRET_CHARS} characters, or an array of such strings with the current secret first`;
const secret = like<string>(
  (value) => typeof value === "string" && value.length >= LEAST_SECRET_CHARS && value.isWellFormed(),
  SECRET,
);

const failureDetection = strictObject({
  heartbeatMs: ms(10).default(DEFAULT_TIMES.heartbeatMs),
  suspectAfterMs: ms(20).optional(),
  deadAfterMs: ms(30).optional(),
  probeEveryMs: ms(10).default(DEFAULT_TIMES.probeEveryMs),
  disconnectGraceMs: ms(0).default(DEFAULT_TIMES.disconnectGraceMs),
  busGraceMs: ms(0).default(DEFAULT_TIMES.busGraceMs),
  arbiterTimeoutMs: ms(20).optional(),
  discoveryMs: ms(0).default(DEFAULT_TIMES.discoveryMs),
});

const limits = strictObject({
  metadataBytes: whole(1, MIB, "bytes").default(8 * KIB),
  messageBytes: whole(1, 64 * MIB, "bytes").default(512 * KIB),
  namesPerNode: whole(0, 10_000_000, "names").default(1_000_000),
  tableBytes: heapShare(3),
  logBytes: whole(KIB, 16 * GIB, "bytes").default(LOG_BYTES),
  leases: whole(0, 1_000_000, "names").default(100_000),
  leaseWaiters: whole(0, MAX_COMMANDS, "waiters").default(10_000),
  mailbox: whole(1, 10_000_000, "messages").default(10_000),
  mailboxBytes: heapShare(8),
  inboundBytes: heapShare(4),
  pendingBytes: heapShare(4),
  objectBytes: heapShare(3),
  answerBytes: whole(0, 32 * MIB, "bytes").default(512 * KIB),
  storeRequests: whole(1, 1_000_000, "requests").default(4_096),
  storeBytes: heapShare(16),
  outboundBytes: whole(KIB, 16 * GIB, "bytes").default(64 * MIB),
  watchQueue: whole(1, 10_000_000, "events").default(10_000),
  watchBytes: heapShare(16),
  callMs: ms(1).default(5_000),
  registerMs: ms(1).default(10_000),
  resolverMs: ms(1).default(5_000),
  startMs: ms(1).default(60_000),
  drainMs: ms(0).default(30_000),
  slowCallbackMs: ms(1).default(10_000),
  singletonMs: z
    .preprocess(
      (value) => (value === Number.POSITIVE_INFINITY ? LONGEST_MS : value),
      whole(1, LONGEST_MS, "milliseconds"),
    )
    .default(30_000),
  pendingCalls: whole(1, 10_000_000, "calls").default(100_000),
  pendingRequests: whole(1, 10_000_000, "requests").default(1_000_000),
  processes: whole(1, 100_000_000, "processes").default(1_000_000),
  scopes: whole(1, MAX_SCOPES, "scopes").default(MAX_SCOPES),
  monitors: whole(1, 100_000_000, "monitors").default(1_000_000),
  watches: whole(1, 10_000_000, "watches").default(10_000),
  subscriptions: whole(1, 100_000_000, "subscriptions").default(1_000_000),
});

const A_LEASE_STORE = "a lease store, such as redisLeases() returns";
const LEVELS = ["debug", "info", "warn", "error"] as const;

const options = strictObject({
  cluster: like<string>(
    (value) => isText(value),
    `a non-empty string of at most ${NAME_BYTES} bytes (valid Unicode)`,
  ),
  name: z.unknown().optional(),
  bus: like<Bus>(
    (value) => isRecord(value) && typeof value["connect"] === "function",
    "a bus, such as natsBus() returns",
  ).optional(),
  leases: like<LeaseStore>(isLeaseStore, A_LEASE_STORE).optional(),
  secret: z.union([secret, z.array(secret).min(1)]).optional(),
  resolve: like<Resolver>(
    (value) => typeof value === "function",
    "a resolver: a function that takes a clash and returns a verdict",
  ).optional(),
  failureDetection: failureDetection.prefault({}),
  limits: limits.prefault({}),
  logger: like<Logger>(
    (value) => isRecord(value) && LEVELS.every((level) => typeof value[level] === "function"),
    "an object with the methods debug, info, warn and error, such as a pino logger",
  ).optional(),
  onRefused: like<(error: Refusal) => void>(
    (value) => typeof value === "function",
    "a function that takes an error",
  ).optional(),
  signal: like<AbortSignal>(isAbortSignal, "an AbortSignal").optional(),
});

/** @throws InvalidArgumentError naming the option by its path, with the value and what it takes */
export function parseOptions(input: unknown): NodeSettings {
  if (!isRecord(input))
    throw new InvalidArgumentError(
      "options",
      input,
      'an object with at least a cluster, such as { cluster: "shop" }',
    );
  const result = options.safeParse(input);
  if (!result.success) {
    const { issues } = result.error;
    // First: what is missing is mostly there, under a name with a typo.
    throw asInvalidArgument(input, issues.find(({ code }) => code === "unrecognized_keys") ?? issues[0]);
  }
  const parsed = withoutCommon(result.data);
  return {
    cluster: parsed.cluster,
    name: parsed.name === undefined ? undefined : checkNodeName(parsed.name),
    bus: parsed.bus,
    leases: checkLeases(parsed.leases),
    secrets: parsed.secret === undefined ? [] : [parsed.secret].flat(),
    resolve: parsed.resolve ?? keepOldest,
    failureDetection: completeTimes(parsed.failureDetection),
    limits: parsed.limits,
    logger: parsed.logger ?? warningsToStderr,
    onRefused: parsed.onRefused,
    signal: parsed.signal,
  };
}

/** Defaults that follow from each other, and the orders that must hold between them. */
function completeTimes(given: z.infer<typeof failureDetection>): FailureDetection {
  const { heartbeatMs } = given;
  const suspectAfterMs = given.suspectAfterMs ?? Math.max(DEFAULT_TIMES.suspectAfterMs, 3 * heartbeatMs);
  const deadAfterMs =
    given.deadAfterMs ?? Math.max(DEFAULT_TIMES.deadAfterMs, Math.ceil((suspectAfterMs * 8) / 3));
  const arbiterTimeoutMs = given.arbiterTimeoutMs ?? Math.max(DEFAULT_ARBITER_TIMEOUT_MS, suspectAfterMs);
  const times = { ...given, suspectAfterMs, deadAfterMs, arbiterTimeoutMs };
  atLeast(times, "suspectAfterMs", 2 * heartbeatMs, "twice heartbeatMs");
  atLeast(times, "deadAfterMs", suspectAfterMs + 1, "more than suspectAfterMs");
  atLeast(times, "arbiterTimeoutMs", suspectAfterMs, "the value of suspectAfterMs");
  return times;
}

function atLeast(times: FailureDetection, key: keyof FailureDetection, least: number, words: string): void {
  if (times[key] >= least) return;
  throw new InvalidArgumentError(`failureDetection.${key}`, times[key], `at least ${least} (${words})`);
}

function isLeaseStore(value: unknown): boolean {
  if (!isRecord(value) || typeof value["open"] !== "function" || !isRecord(value["settings"])) return false;
  const { servers } = value;
  return Array.isArray(servers) && servers.length >= 1 && servers.length <= MAX_SERVERS;
}

/** Here, and not when the first name is asked for. */
function checkLeases(store: LeaseStore | undefined): LeaseStore | undefined {
  if (store !== undefined) leaseTimes(store.settings);
  return store;
}

function asInvalidArgument(input: unknown, issue: z.core.$ZodIssue | undefined): InvalidArgumentError {
  if (issue === undefined)
    return new InvalidArgumentError("options", input, "an object with the options of startNode()");
  const path = issue.path.map(String);
  if (path[0] === "secret") return new InvalidArgumentError("secret", "(hidden)", SECRET);
  if (issue.code === "unrecognized_keys") {
    const unknownKey = issue.keys[0] ?? "";
    const option = [...path, unknownKey].join(".");
    const known = Object.keys(schemaAt(path).out.shape);
    return unknownOption(option, valueAt(input, [...path, unknownKey]), {
      option,
      owner: "startNode()",
      known,
    });
  }
  const expected = issue.code === "invalid_type" && issue.expected === "object" ? "an object" : issue.message;
  return new InvalidArgumentError(path.join("."), valueAt(input, path), expected);
}

function schemaAt(path: readonly string[]): { readonly out: { readonly shape: object } } {
  if (path[0] === "limits") return limits;
  return path[0] === "failureDetection" ? failureDetection : options;
}

/** The bounds of every queue, table and wait. Reaching one is an error, or a counted event: never silent loss. */
export interface Limits {
  /** A name's or member's metadata, encoded. */
  readonly metadataBytes: number;
  /** A message, encoded. The bus's own limit holds too, if it is lower. */
  readonly messageBytes: number;
  /** Registrations of the processes of one node, in all scopes. */
  readonly namesPerNode: number;
  /**
   * Memory of the names and group members of all nodes, in the scopes that this node has open, and of its own strict names,
   * subscriptions and monitors. Over it, the node adds no more of its own. Default: 1/3 of the heap limit.
   */
  readonly tableBytes: number;
  /** Memory of the latest changes that are kept for nodes that missed them. A node that misses more gets a snapshot. Default: 32 MiB. */
  readonly logBytes: number;
  /** Strict names that the processes of one node hold or ask for, in all scopes. */
  readonly leases: number;
  /** Those of them that stand in line for a name. */
  readonly leaseWaiters: number;
  /** Messages that wait for one process. */
  readonly mailbox: number;
  /** Memory of the messages that wait for one process or object. Default: 1/8 of the heap limit. */
  readonly mailboxBytes: number;
  /** Memory of the messages that wait or are being handled, in all processes and objects of the node. Default: 1/4 of the heap limit. */
  readonly inboundBytes: number;
  /** Memory of the calls and requests that this node has made and still waits for. Default: 1/4 of the heap limit. */
  readonly pendingBytes: number;
  /** Memory of all objects that run on the node. Idle ones with a store are evicted to stay below it. Default: 1/3 of the heap limit. */
  readonly objectBytes: number;
  /** Answers that one object remembers for repeats of calls with an `id`. The newest is kept whatever its size. */
  readonly answerBytes: number;
  /** Loads, and saves, that one object store gets at once. It gets fewer if more would only make it slower. */
  readonly storeRequests: number;
  /** The states in those loads, and in those saves. Default: 1/16 of the heap limit. */
  readonly storeBytes: number;
  /** Bytes that the bus has not taken yet. When slow nodes have used them up, messages to other nodes may take as many again. */
  readonly outboundBytes: number;
  /** Events that wait for one reader of a watch, before it gets a `resync` in their place. */
  readonly watchQueue: number;
  /** Memory of the events that wait for all readers of watches. Over it, the slowest get a `resync`. Default: 1/16 of the heap limit. */
  readonly watchBytes: number;
  /** How long `call`, `multicall` and `flushed` wait, unless told otherwise. */
  readonly callMs: number;
  /** How long `register` and the other waits for names wait, unless told otherwise; `settled` too. */
  readonly registerMs: number;
  /** How long a resolver may take before the default verdict holds. */
  readonly resolverMs: number;
  /** How long `startNode` and `scope` wait for the cluster. */
  readonly startMs: number;
  /** How long `drain` waits for mailboxes and peers, unless told otherwise. */
  readonly drainMs: number;
  /** An async callback that has not finished after this long is reported in a warning. Default: 10,000. */
  readonly slowCallbackMs: number;
  /** How long `start` or `stop` of a singleton without `strict` may take before another node takes over. `Infinity`: never. Default: 30,000. */
  readonly singletonMs: number;
  /** Calls of one node under way at once. */
  readonly pendingCalls: number;
  /** Registrations, `waitFor`, `settled` and whatever else waits for the cluster, but for calls: of one node, at once. */
  readonly pendingRequests: number;
  readonly processes: number;
  readonly scopes: number;
  readonly monitors: number;
  /** Iterables from `watch` and `watchNodes` that are open at once. */
  readonly watches: number;
  /** Subscriptions to topics, of one node. */
  readonly subscriptions: number;
}

/** What `startNode` was asked for, checked and complete. */
export interface NodeSettings {
  readonly cluster: string;
  /** Undefined: made of the host's name and chance. */
  readonly name: string | undefined;
  /** Undefined: the embedded bus. */
  readonly bus: Bus | undefined;
  /** Undefined: strict names are not to be had. */
  readonly leases: LeaseStore | undefined;
  /** The first signs, all verify; none: frames are not signed. */
  readonly secrets: readonly string[];
  readonly resolve: Resolver;
  readonly failureDetection: FailureDetection;
  readonly limits: Limits;
  readonly logger: Logger;
  readonly onRefused: ((error: Refusal) => void) | undefined;
  readonly signal: AbortSignal | undefined;
}
