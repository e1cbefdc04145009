import { z } from "zod";
import { CLUSTER, parseWorkloadPlan } from "./any-plan.ts";

/**
 * Everything that a simulated run does, as plain JSON: who is there, how time and the network behave, what is asked for and
 * what goes wrong, and when. Only what is left to chance while it runs (how long each frame takes, mostly) comes from the seed,
 * in a stream of its own for each purpose: so one action can be taken out, and the others happen as before.
 */

const place = z.number().int().min(0).max(63);
const ms = z.number().min(0).max(600_000);
const range = z.tuple([ms, ms]);
const at = { atMs: ms };

/** What user code does with a clash. */
export const RESOLVERS = ["oldest", "newest", "notify", "none", "moody", "throws", "never", "junk"] as const;
export type ResolverBehaviour = (typeof RESOLVERS)[number];

/** What subscribes to a topic. */
export const SUBSCRIBER_KINDS = ["process", "listener", "slow"] as const;

/** Something a program does. Nodes are named by their place, processes by the place of their node and their number there. */
const operation = z.discriminatedUnion("kind", [
  z.object({
    kind: z.literal("register"),
    ...at,
    node: place,
    name: z.string(),
    owner: place,
    process: place,
  }),
  z.object({
    kind: z.literal("takeover"),
    ...at,
    node: place,
    name: z.string(),
    owner: place,
    process: place,
  }),
  z.object({
    kind: z.literal("transfer"),
    ...at,
    node: place,
    name: z.string(),
    owner: place,
    process: place,
  }),
  /** Of one process only, where one is named. */
  z.object({
    kind: z.literal("unregister"),
    ...at,
    node: place,
    name: z.string(),
    of: z.object({ owner: place, process: place }).optional(),
  }),
  z.object({ kind: z.literal("update"), ...at, node: place, name: z.string(), meta: z.number() }),
  z.object({ kind: z.literal("exit"), ...at, node: place, process: place }),
  /** `with`: further processes in the same call, the same one more than once, too. Without metadata a member keeps what it has. */
  z.object({
    kind: z.literal("join"),
    ...at,
    node: place,
    group: z.string(),
    process: place,
    with: z.array(place).max(16).optional(),
    meta: z.number().optional(),
  }),
  z.object({
    kind: z.literal("leave"),
    ...at,
    node: place,
    group: z.string(),
    process: place,
    with: z.array(place).max(16).optional(),
  }),
  z.object({
    kind: z.literal("updateMember"),
    ...at,
    node: place,
    group: z.string(),
    process: place,
    meta: z.number(),
  }),
  /** One process joins so many groups in one turn: more than one message can carry. */
  z.object({
    kind: z.literal("crowd"),
    ...at,
    node: place,
    process: place,
    groups: z.number().int().min(1).max(5_000),
  }),
  /** `former`: of the one that had this place before, if one did, and has ended. Shells watch the one that has it now. */
  z.object({
    kind: z.literal("monitor"),
    ...at,
    node: place,
    owner: place,
    process: place,
    former: z.boolean().optional(),
    forMs: ms,
  }),
  z.object({ kind: z.literal("monitorNode"), ...at, node: place, watched: place, forMs: ms.optional() }),
  /** A process sends or calls, so many times in one turn. Machines know nothing of messages: this is for shells. */
  z.object({
    kind: z.literal("say"),
    ...at,
    node: place,
    process: place,
    how: z.enum(["send", "call"]),
    to: z.union([z.object({ owner: place, process: place }), z.object({ name: z.string() })]),
    times: z.number().int().min(1).max(1_000),
  }),
  /**
   * A process calls another, and waits no longer than this: by the call's time limit, or by a signal. The handler takes its time,
   * and gives an answer of so many bytes. For shells.
   */
  z.object({
    kind: z.literal("ask"),
    ...at,
    node: place,
    process: place,
    to: z.object({ owner: place, process: place }),
    withinMs: ms.min(1),
    by: z.enum(["time", "signal"]),
    holdMs: ms,
    answerBytes: z.number().int().min(0).max(1_000_000),
    times: z.number().int().min(1).max(100),
  }),
  /**
   * A process is spawned at the place of `owner` whose mailbox has room for so many, and another one has it do things, after this
   * time each, and so many at once. For shells.
   */
  z.object({
    kind: z.literal("work"),
    ...at,
    node: place,
    process: place,
    owner: place,
    mailbox: z.number().int().min(1).max(1_000),
    onError: z.enum(["continue", "exit"]),
    /** How many it may do at once; by default one. */
    concurrency: z.number().int().min(1).max(16).optional(),
    tasks: z.array(
      z.object({
        afterMs: ms,
        how: z.enum(["send", "call"]),
        does: z.enum(["answer", "slow", "throw", "exit"]),
        times: z.number().int().min(1).max(100),
      }),
    ),
  }),
  /**
   * A program has a process hold a name, alone, for so long. `waits`: until it is free, but no longer than this, by the time limit of
   * the request or by a signal. For shells.
   */
  z.object({
    kind: z.literal("claim"),
    ...at,
    node: place,
    name: z.string(),
    owner: place,
    process: place,
    waits: z.boolean(),
    withinMs: ms.min(1),
    by: z.enum(["time", "signal"]),
    keepsMs: ms,
  }),
  /** A process calls several at once, each by its pid; `former`: the one that ended last in that place, if one did. For shells. */
  z.object({
    kind: z.literal("askThese"),
    ...at,
    node: place,
    process: place,
    to: z.array(z.object({ owner: place, process: place, former: z.boolean() })).max(16),
  }),
  /** Somebody starts a node of the same name, while this one runs. For shells. */
  z.object({ kind: z.literal("namesake"), ...at, node: place }),
  /** A program makes as many of everything as its node may have, and gives them back. For shells. */
  z.object({ kind: z.literal("useUp"), ...at, node: place }),
  /** A process calls all members of a group. For shells. */
  z.object({ kind: z.literal("askAll"), ...at, node: place, process: place, group: z.string() }),
  /**
   * A program waits until all others have what it wrote, or until the bus has what it sent. `thenDies`: its OS process is killed in
   * the moment in which it is told so. For shells.
   */
  z.object({
    kind: z.literal("await"),
    ...at,
    node: place,
    what: z.enum(["settled", "flushed"]),
    thenDies: z.boolean().optional(),
  }),
  /**
   * A process registers a name, or joins a group, in a scope of its own, which only some nodes open; or it speaks to those who did,
   * or watches one. For shells; machines do what a `member` does.
   */
  z.object({
    kind: z.literal("aside"),
    ...at,
    node: place,
    process: place,
    as: z.enum(["name", "member", "speaker", "caller", "watcher"]),
    of: z.string(),
  }),
  /** A program waits until somebody holds a name. For shells. */
  z.object({ kind: z.literal("waitFor"), ...at, node: place, name: z.string(), withinMs: ms.min(1) }),
  /** A program picks members of a group, in every way there is. For shells. */
  z.object({ kind: z.literal("pick"), ...at, node: place, group: z.string() }),
  /** Somebody watches who holds a name just now. For shells. */
  z.object({ kind: z.literal("monitorHolder"), ...at, node: place, name: z.string() }),
  /**
   * Somebody watches names, groups, nodes and presences besides, for so long (0: for good), and takes so long for each event. `one`:
   * a single name and a single group. For shells.
   */
  z.object({
    kind: z.literal("look"),
    ...at,
    node: place,
    one: z.boolean(),
    forMs: ms,
    paceMs: ms,
    by: z.enum(["hand", "signal"]),
  }),
  /** A process says so many bytes of itself, under a name or in a group. For shells: machines know no frames. */
  z.object({
    kind: z.literal("bulk"),
    ...at,
    node: place,
    process: place,
    as: z.enum(["name", "member"]),
    of: z.string(),
    bytes: z.number().int().min(0).max(1_000_000),
  }),
  /** A process is present in a topic under a key, says something else of itself, or goes: from there, or from all keys. For shells, as what processes say. */
  z.object({
    kind: z.literal("present"),
    ...at,
    node: place,
    process: place,
    topic: z.string(),
    key: z.string(),
    how: z.enum(["track", "update", "untrack", "untrackTopic", "untrackAll"]),
    meta: z.number(),
  }),
  /** A process subscribes to a topic, or a listener does, which may be slow: they are told apart by that and the number. */
  z.object({
    kind: z.literal("subscribe"),
    ...at,
    node: place,
    process: place,
    topic: z.string(),
    as: z.enum(SUBSCRIBER_KINDS),
  }),
  z.object({
    kind: z.literal("unsubscribe"),
    ...at,
    node: place,
    process: place,
    topic: z.string(),
    as: z.enum(SUBSCRIBER_KINDS),
    by: z.enum(["hand", "signal"]),
  }),
  /** A process says something in a topic, so many times in one turn; `to`: the node that alone is to hear what is `direct`. */
  z.object({
    kind: z.literal("broadcast"),
    ...at,
    node: place,
    process: place,
    topic: z.string(),
    how: z.enum(["all", "others", "local", "direct"]),
    /** To all but one of its own listeners there, if it has one; else to all but itself. */
    spares: z.literal("listener").optional(),
    to: place.optional(),
    times: z.number().int().min(1).max(1_000),
  }),
  z.object({
    kind: z.literal("publish"),
    ...at,
    node: place,
    process: place,
    group: z.string(),
    times: z.number().int().min(1).max(1_000),
  }),
]);
export type Operation = z.infer<typeof operation>;

/** Something that goes wrong, or a node that comes or goes. */
const fault = z.discriminatedUnion("kind", [
  /** The network between the sides is cut. `blackHole`: probes across it vanish too, in place of "no responders". */
  z.object({
    kind: z.literal("cut"),
    ...at,
    forMs: ms,
    sides: z.array(z.array(place)),
    blackHole: z.boolean(),
  }),
  /** Frames one way vanish. `share`: only so many of them, left to chance, so that the middle of a burst may be lost. */
  z.object({
    kind: z.literal("deaf"),
    ...at,
    forMs: ms,
    from: place,
    to: place,
    share: z.number().gt(0).max(1).optional(),
  }),
  /** Frames one way take this much longer. */
  z.object({ kind: z.literal("clog"), ...at, forMs: ms, from: place, to: place, byMs: ms }),
  /** Frames one way come twice. The gate of the shell drops the copies; machines are never given any. */
  z.object({ kind: z.literal("repeat"), ...at, forMs: ms, from: place, to: place }),
  /** The connection to the bus drops; the node is told this much later. What it sends meanwhile is lost without a word. */
  z.object({ kind: z.literal("disconnect"), ...at, forMs: ms, node: place, noticeMs: ms }),
  /** The bus is away for everybody; each comes back in its own time after it. */
  z.object({ kind: z.literal("busRestart"), ...at, forMs: ms, spreadMs: ms }),
  /** The server cuts off a node that reads too slowly: what was under way to it is gone. */
  z.object({ kind: z.literal("slowConsumer"), ...at, node: place, forMs: ms }),
  /** The OS process stands still. */
  z.object({ kind: z.literal("pause"), ...at, forMs: ms, node: place }),
  z.object({ kind: z.literal("crash"), ...at, node: place }),
  /** Comes with a new incarnation, whether the old one is gone or not: then it is killed in the same moment. */
  z.object({ kind: z.literal("restart"), ...at, node: place }),
  /**
   * Comes at a place of its own, under the name of another node that nobody reaches: whoever starts makes sure of that first. For
   * machines.
   */
  z.object({ kind: z.literal("successor"), ...at, node: place, of: place }),
  /** Hands over, says goodbye, and is gone. `drains`: it lets its processes finish first. */
  z.object({ kind: z.literal("depart"), ...at, node: place, drains: z.boolean().optional() }),
  /** Its clock runs faster or slower by this factor. */
  z.object({ kind: z.literal("drift"), ...at, forMs: ms, node: place, rate: z.number().min(0.5).max(2) }),
  /** Its calendar steps. */
  z.object({ kind: z.literal("step"), ...at, node: place, byMs: z.number() }),
  /** The servers are told to carry no more than this in one frame, for good. Felt on the shell tier: machines know no frames. */
  z.object({ kind: z.literal("narrow"), ...at, bytes: z.number().int().min(1_024) }),
  /** A link between bus servers holds all frames, and loses none. `link` is an index into `network.links`. For shells. */
  z.object({ kind: z.literal("stall"), ...at, forMs: ms, link: place }),
  /** A link between bus servers loses all frames, and probes across it get "no responders". For shells. */
  z.object({ kind: z.literal("break"), ...at, forMs: ms, link: place }),
]);
export type Fault = z.infer<typeof fault>;

const bandwidth = z.number().int().min(1).optional();

/** Bus servers, to which nodes connect in turn, and the links between them. Without a bandwidth there is no limit. */
const network = z.object({
  servers: z.number().int().min(1).max(16),
  links: z.array(z.object({ between: z.tuple([place, place]), delayMs: ms, bytesPerSecond: bandwidth })),
  /** The bandwidth between each node and its server. */
  nodeBytesPerSecond: bandwidth,
});

export const planSchema = z.object({
  format: z.literal(1),
  seed: z.string(),
  /** Nodes that are there from the beginning, at places 0, 1, … Later places come by `restart`. */
  nodes: z.number().int().min(1).max(16),
  /** Processes that each node spawns when it is ready. */
  processes: z.number().int().min(1).max(16),
  delayMs: range,
  /** How long a turn of an event loop lasts: what is sent in one leaves together. */
  turnMs: range,
  /** How much of a log nodes keep, and send at once; by default as much as in production. For machines. */
  logSizes: z
    .object({
      tailOperations: z.number().int().min(1),
      operationsPerMessage: z.number().int().min(1).max(1_000),
    })
    .optional(),
  /** How many servers the bus has: nodes are connected to them in turn. By default one. For machines. */
  busServers: z.number().int().min(1).max(16).optional(),
  /** By default one server, without limits. For shells. */
  network: network.optional(),
  /** How many messages leave in one frame; by default all that are said to somebody in one turn. For machines. */
  frameMessages: z.number().int().min(1).optional(),
  /** How long every third caller waits for the answer about a name; the others, and by default all, as in production. For machines. */
  patienceMs: ms.min(1).optional(),
  /** What the bus carries in one frame; by default as much as NATS does. */
  frameBytes: z.number().int().min(1_024).optional(),
  /** Nodes that watch a single name, and a single group; all others watch everything. For shells. */
  watchingOne: z.array(place).optional(),
  /** How often a node looks whether its successor is there. */
  probeEveryMs: ms,
  resolver: z.enum(RESOLVERS),
  resolverMs: range,
  /** When the faults are over: from here on nothing is asked for, and everything has to come to rest. */
  restAtMs: ms,
  operations: z.array(operation),
  faults: z.array(fault),
});
export type Plan = z.infer<typeof planSchema>;

/** @throws SyntaxError when it is no JSON; Error saying what is wrong where when it is no such plan */
export function parsePlan(text: string): Plan {
  return parseWorkloadPlan(text, planSchema, CLUSTER);
}
