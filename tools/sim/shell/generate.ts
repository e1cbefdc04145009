import { SeededRandom } from "../../../src/kernel/random.ts";
import { byTime, generate } from "../generate.ts";
import { type Fault, type Operation, type Plan, SUBSCRIBER_KINDS } from "../plan.ts";
import { isLosslessPlan, isPartitionFreePlan } from "../plan-predicates.ts";
import { RandomPicker } from "../random-picker.ts";
import { generateSplitBrain } from "../scenarios.ts";
import { drawPursuits } from "./pursuits.ts";
import { drawAgain, drawStories, drawThirdHand } from "./stories.ts";

/** The topics used for presence and pub/sub. Every node watches the presences of all of them. */
export const TOPICS = ["room", "hall"] as const;

/** A name that is registered once, and whose metadata all nodes then update. */
export const TALLY = "tally";

/** Small maximum frame sizes that an operator might configure on the bus. */
const NARROW_BYTES = [4_096, 16_384, 65_536] as const;

/**
 * The longest gap between two changes of a name's holder. Chosen so that some requests overlap and others complete
 * first.
 */
const STEP_MS = 300;

/**
 * Generates a plan for real nodes. It extends the machine tier's plan for the same seed. This tier runs a hundred times
 * fewer plans, so it makes its key cases frequent: name clashes, and names that change holder while processes send to
 * them.
 */
export function generateForShells(seed: string): Plan {
  const plan = generate(seed);
  const random = new SeededRandom(seed).fork("shells");
  const hasCut = plan.faults.some(({ kind }) => kind === "cut");
  const mayPart = !isPartitionFreePlan(plan) && !hasCut;
  const sleeper = mayPart ? drawSleeper(new RandomPicker(random.fork("sleeper")), plan) : undefined;
  const split =
    mayPart && sleeper === undefined
      ? generateSplitBrain(new RandomPicker(random.fork("split")), plan)
      : sleeper;
  const again = drawAgain(new RandomPicker(random.fork("again")), plan, split?.operations ?? []);
  const presences = drawPresences(new RandomPicker(random.fork("presences")), plan);
  const relays = drawRelays(new RandomPicker(random.fork("relays")), plan, plan.faults);
  const talks = drawTalks(new RandomPicker(random.fork("talks")), plan);
  const asks = drawAsks(new RandomPicker(random.fork("asks")), plan);
  const bulk = drawBulk(new RandomPicker(random.fork("bulk")), plan);
  const torn = drawTorn(new RandomPicker(random.fork("torn")), plan);
  const rare = drawRare(new RandomPicker(random.fork("rare")), plan);
  const onlookers = drawOnlookers(new RandomPicker(random.fork("onlookers")), plan);
  const tally = drawTally(new RandomPicker(random.fork("tally")), plan);
  const asides = drawAsides(new RandomPicker(random.fork("asides")), plan);
  const unheard = drawUnheard(new RandomPicker(random.fork("unheard")), plan);
  const news = drawNews(new RandomPicker(random.fork("news")), plan);
  const outage = drawOutage(new RandomPicker(random.fork("outage")), plan);
  const thirdHand = drawThirdHand(new RandomPicker(random.fork("third hand")), plan);
  const story = drawStories(new RandomPicker(random.fork("stories")), plan);
  const busy = new RandomPicker(random.fork("busy"));
  // Only one of these two workloads per plan, so that other calls are not blocked for too long.
  const atBusy = busy.chance(0.5) ? drawWayBack(busy, plan) : drawAnswered(busy, plan);
  const added = [
    ...[...(split?.operations ?? []), ...again, ...relays, ...presences, ...talks],
    ...[
      ...asks,
      ...bulk.operations,
      ...torn.operations,
      ...rare,
      ...onlookers,
      ...tally,
      ...asides,
      ...unheard,
    ],
    ...[
      ...news,
      ...outage.operations,
      ...thirdHand,
      ...atBusy,
      ...story.operations,
      ...drawPursuits(random, plan),
    ],
  ];
  const looks = new RandomPicker(random.fork("looks"));
  const places = Array.from({ length: plan.nodes + 3 }, (_, index) => index);
  const drains = new RandomPicker(random.fork("drains"));
  const frameBytes = torn.frameBytes ?? bulk.frameBytes;
  return {
    ...plan,
    watchingOne: places.filter(() => looks.chance(0.4)),
    ...(frameBytes === undefined ? {} : { frameBytes }),
    operations: [...plan.operations, ...added].sort(byTime),
    faults: [
      ...[...plan.faults, ...(split?.faults ?? []), ...bulk.faults],
      ...[...torn.faults, ...outage.faults, ...story.faults],
    ]
      .map((fault) => (fault.kind === "depart" && drains.chance(0.5) ? { ...fault, drains: true } : fault))
      .sort(byTime),
  };
}

/** A process joins a group and sends a message in the same turn. The receiver must already see the join. */
function drawNews(draw: RandomPicker, { nodes, processes, restAtMs }: Plan): Operation[] {
  return Array.from({ length: draw.between(0, 4) }, (_, index): Operation[] => {
    const common = {
      atMs: draw.between(600, restAtMs),
      node: draw.between(0, nodes - 1),
      process: draw.between(0, processes - 1),
    };
    const to = { owner: draw.between(0, nodes - 1), process: draw.between(0, processes - 1) };
    return [
      { ...common, kind: "join", group: `news ${index}` },
      draw.chance(0.5)
        ? { ...common, kind: "say", how: "send", to, times: 1 }
        : { ...common, kind: "publish", group: draw.pick(["g", "h"]), times: 1 },
    ];
  }).flat();
}

/** Pauses a node until it is declared down. When it resumes, it receives calls that have already failed. */
function drawSleeper(
  draw: RandomPicker,
  { nodes, processes, restAtMs }: Plan,
): Pick<Plan, "operations" | "faults"> | undefined {
  if (restAtMs < 12_000 || draw.chance(0.8)) return undefined;
  const node = draw.between(0, nodes - 1);
  const forMs = draw.between(9_000, 10_500);
  const atMs = draw.between(700, restAtMs - forMs);
  const operations = Array.from({ length: draw.between(2, 5) }, () => ({
    kind: "ask" as const,
    atMs: atMs + draw.between(1, 2_000),
    node: (node + draw.between(1, nodes - 1)) % nodes,
    process: draw.between(0, processes - 1),
    to: { owner: node, process: draw.between(0, processes - 1) },
    withinMs: 20_000,
    by: "time" as const,
    holdMs: 0,
    answerBytes: 10,
    times: 1,
  }));
  return { operations, faults: [{ kind: "pause", atMs, forMs, node }] };
}

/**
 * In an otherwise fault-free plan, one node or all nodes lose the bus while processes keep sending. No message may be
 * lost.
 */
function drawOutage(draw: RandomPicker, plan: Plan): Pick<Plan, "operations" | "faults"> {
  if (!isLosslessPlan(plan) || draw.chance(0.6)) return { operations: [], faults: [] };
  const { nodes, processes, restAtMs } = plan;
  const node = draw.between(0, nodes - 1);
  const atMs = draw.between(700, restAtMs - 300);
  const forMs = Math.min(restAtMs - atMs, draw.pick([100, 600, 2_500]));
  const operations = Array.from({ length: draw.between(8, 24) }, (): Operation => {
    const common = {
      // Send half of the messages just before the outage, so that some are in flight when the connection drops.
      atMs: Math.min(
        restAtMs,
        atMs + (draw.chance(0.5) ? draw.between(-40, 5) : draw.between(0, forMs + 60)),
      ),
      node,
      process: draw.between(0, processes - 1),
      times: draw.between(1, 3),
    };
    const to = { owner: draw.between(0, nodes - 1), process: draw.between(0, processes - 1) };
    if (draw.chance(0.6)) return { ...common, kind: "say", how: "send", to };
    return { ...common, kind: "publish", group: draw.pick(["g", "h"]) };
  });
  // Call `flushed()` several times during the outage. Some of these calls have a short timeout.
  for (let count = 0; count < 4; count += 1)
    operations.push({ kind: "await", atMs: atMs + draw.between(0, forMs / 2), what: "flushed", node });
  if (draw.chance(0.3))
    return { operations, faults: [{ kind: "busRestart", atMs, forMs, spreadMs: draw.between(0, 500) }] };
  const noticeMs = draw.chance(0.4) ? 0 : draw.between(1, forMs);
  return { operations, faults: [{ kind: "disconnect", atMs, forMs, node, noticeMs }] };
}

/** Several nodes update the metadata of one name concurrently, so most of the updates conflict. */
function drawTally(draw: RandomPicker, { nodes, processes, restAtMs }: Plan): Operation[] {
  if (draw.chance(0.6)) return [];
  const node = draw.between(0, nodes - 1);
  const process = draw.between(0, processes - 1);
  const atMs = draw.between(900, restAtMs);
  const updates = Array.from({ length: draw.between(3, 8) }, () => ({
    kind: "update" as const,
    atMs: Math.min(restAtMs, atMs + draw.between(0, 30)),
    node: draw.between(0, nodes - 1),
    name: TALLY,
    meta: 0,
  }));
  return [{ kind: "register", atMs: 450, node, name: TALLY, owner: node, process }, ...updates];
}

/** While a link drops frames, the sending node joins groups and calls `settled()`. */
function drawUnheard(draw: RandomPicker, { faults, processes, restAtMs }: Plan): Operation[] {
  return faults.flatMap((fault) => {
    if (fault.kind !== "deaf" || draw.chance(0.3)) return [];
    const atMs = Math.min(restAtMs, fault.atMs + draw.between(0, fault.forMs));
    const common = { atMs, node: fault.from, process: draw.between(0, processes - 1) };
    return [
      { ...common, kind: "join" as const, group: draw.pick(["g", "h"]) },
      { ...common, kind: "aside" as const, as: "member" as const, of: draw.pick(["g", "h"]) },
      { kind: "await" as const, what: "settled" as const, node: fault.from, atMs },
    ];
  });
}

/** Processes register, join and exchange messages in a second scope, using names that the default scope also has. */
function drawAsides(draw: RandomPicker, { nodes, processes, restAtMs }: Plan): Operation[] {
  if (draw.chance(0.5)) return [];
  const fromMs = draw.between(600, Math.max(600, restAtMs - 800));
  const common = (atMs: number) => ({
    kind: "aside" as const,
    atMs: Math.min(restAtMs, atMs),
    node: draw.between(0, nodes - 1),
    process: draw.between(0, processes - 1),
  });
  // The default scope also uses "x", but not "nook".
  const name = draw.pick(["x", "nook"]);
  const talk = Array.from({ length: draw.between(3, 8) }, () => {
    const as = draw.pick(["speaker", "caller", "watcher"] as const);
    return { ...common(fromMs + draw.between(200, 800)), as, of: as === "caller" ? "g" : name };
  });
  return [
    { ...common(fromMs), as: "name", of: name },
    { ...common(fromMs), as: "member", of: "g" },
    { ...common(fromMs), as: "member", of: "g" },
    ...talk,
  ];
}

/** Adds extra watchers to nodes that already have some. Most are temporary, and some read slowly. */
function drawOnlookers(draw: RandomPicker, { nodes, restAtMs }: Plan): Operation[] {
  return Array.from({ length: draw.between(0, 5) }, () => ({
    kind: "look",
    atMs: draw.between(400, restAtMs),
    node: draw.between(0, nodes - 1),
    one: draw.chance(0.6),
    forMs: draw.chance(0.3) ? 0 : draw.between(50, 4_000),
    paceMs: draw.pick([0, 0, 20]),
    by: draw.pick(["hand", "signal"] as const),
  }));
}

const RARE = ["askAll", "await", "aside", "aside", "aside", "monitorHolder", "waitFor", "pick"] as const;
const NAMES = ["x", "y", "z"];
const PATIENCE_MS = [30, 200, 1_000, 3_000];

/** Generates less common operations, so that every invariant is exercised. */
function drawRare(draw: RandomPicker, { nodes, processes, restAtMs }: Plan): Operation[] {
  return Array.from({ length: draw.between(0, 24) }, (): Operation => {
    const common = { atMs: draw.between(400, restAtMs), node: draw.between(0, nodes - 1) };
    const process = draw.between(0, processes - 1);
    const kind = draw.pick(RARE);
    if (kind === "askAll") return { kind, ...common, process, group: draw.pick(["g", "h"]) };
    if (kind === "await") return { kind, ...common, what: draw.pick(["settled", "settled", "flushed"]) };
    if (kind === "monitorHolder") return { kind, ...common, name: draw.pick(NAMES) };
    if (kind === "waitFor")
      return { kind, ...common, name: draw.pick(NAMES), withinMs: draw.pick(PATIENCE_MS) };
    if (kind === "pick") return { kind, ...common, group: draw.pick(["g", "h"]) };
    const as = draw.pick(["name", "name", "member", "member", "speaker", "caller", "watcher"] as const);
    const of = draw.pick(as === "member" || as === "caller" ? ["g", "h"] : ["x", "y"]);
    return { kind, ...common, process, as, of };
  });
}

/** Generates calls with short timeouts, half of them around a fault. Some replies exceed the maximum frame size. */
function drawAsks(draw: RandomPicker, plan: Plan): Operation[] {
  const { nodes, processes, restAtMs, faults } = plan;
  if (draw.chance(0.4)) return [];
  const ofNodes = faults.flatMap((fault) => {
    if (fault.kind === "depart") return drawLastCalls(draw, nodes, processes, fault, 500);
    if (fault.kind === "crash") return drawLastCalls(draw, nodes, processes, fault, 4_000);
    // A paused node reads these calls only when it resumes, long after the callers have seen it go down.
    if (fault.kind !== "pause") return [];
    const calls = drawLastCalls(draw, nodes, processes, { ...fault, atMs: fault.atMs + 1_000 }, 0);
    // Half of the time the callers abort instead, which the callee cannot infer from a deadline.
    return draw.chance(0.5)
      ? calls
      : calls.map((call) => ({ ...call, withinMs: 300, by: "signal" as const }));
  });
  const exit = { atMs: draw.between(600, restAtMs), node: draw.between(0, nodes - 1) };
  const ofProcess = draw.chance(0.5) ? drawLastCalls(draw, nodes, processes, exit, 4_000) : [];
  const exits = ofProcess
    .slice(0, 1)
    .map(({ to }) => ({ kind: "exit" as const, ...exit, process: to.process }));
  const asks = Array.from({ length: draw.between(1, 12) }, (): Operation => {
    const near = faults.length > 0 && draw.chance(0.5) ? draw.pick(faults).atMs : undefined;
    return {
      kind: "ask",
      atMs: near === undefined ? draw.between(400, restAtMs) : Math.max(400, near + draw.between(-50, 1_000)),
      node: draw.between(0, nodes - 1),
      process: draw.between(0, processes - 1),
      to: { owner: draw.between(0, nodes - 1), process: draw.between(0, processes - 1) },
      withinMs: draw.pick(PATIENCE_MS),
      by: draw.pick(["time", "signal"] as const),
      holdMs: draw.pick([0, 0, 30]),
      answerBytes: draw.pick([10, 10, 3_000, 40_000, 400_000]),
      times: draw.between(1, 3),
    };
  });
  return [...ofNodes, ...ofProcess, ...exits, ...drawImpatience(draw, plan), ...asks].filter(
    ({ atMs }) => atMs <= restAtMs,
  );
}

/** One node makes several concurrent calls that time out in a different order than they were made. */
function drawImpatience(draw: RandomPicker, { nodes, processes, restAtMs }: Plan): Operation[] {
  if (draw.chance(0.6)) return [];
  const common = {
    kind: "ask",
    atMs: draw.between(400, restAtMs),
    node: draw.between(0, nodes - 1),
    to: { owner: draw.between(0, nodes - 1), process: draw.between(0, processes - 1) },
    holdMs: 700,
    answerBytes: 10,
    times: 1,
  } as const;
  return Array.from({ length: 6 }, () => ({
    ...common,
    process: draw.between(0, processes - 1),
    withinMs: draw.pick([30, 60, 100, 200, 400, 600]),
    by: draw.pick(["time", "time", "signal"] as const),
  }));
}

/**
 * One node makes many calls. Some are answered at once and the rest time out, so deadlines are added and removed in
 * random order.
 */
function drawAnswered(draw: RandomPicker, { nodes, processes, restAtMs }: Plan): Operation[] {
  if (nodes < 3 || draw.chance(0.3)) return [];
  const fromMs = draw.between(400, restAtMs - 100);
  const node = draw.between(0, nodes - 1);
  const quick = { to: { owner: (node + 1) % nodes, process: 0 }, holdMs: 0 };
  const slow = { to: { owner: (node + 2) % nodes, process: 0 }, holdMs: 1_000 };
  return Array.from({ length: 60 }, () => ({
    ...{ kind: "ask", atMs: fromMs + draw.between(0, 100), node, process: draw.between(0, processes - 1) },
    ...(draw.chance(0.45) ? quick : slow),
    ...{ withinMs: draw.pick([60, 120, 250, 500, 1_000, 1_900]), by: "time", answerBytes: 10, times: 1 },
  }));
}

/**
 * While process A handles a call, it calls B, and B calls A back. This counts as a call cycle until A moves on to its
 * next message.
 */
function drawWayBack(draw: RandomPicker, { nodes, restAtMs }: Plan): Operation[] {
  if (draw.chance(0.3)) return [];
  const here = { owner: draw.between(0, nodes - 1), process: 0 };
  const there = { owner: (here.owner + draw.between(1, nodes - 1)) % nodes, process: 0 };
  const atMs = draw.between(400, Math.max(400, restAtMs - 500));
  const ask = (from: typeof here, to: typeof here, afterMs: number, holdMs: number): Operation => ({
    ...{ kind: "ask", atMs: atMs + afterMs, node: from.owner, process: from.process, to },
    ...{ withinMs: 20_000, by: "time", holdMs, answerBytes: 10, times: 1 },
  });
  return [
    ask(there, here, 0, draw.pick([500, 1_600])),
    ask(there, here, 10, 1_200),
    ask(here, there, 150, 2_000),
    ask(there, here, 300, 0),
  ].filter((operation) => operation.atMs <= restAtMs);
}

/** Generates calls to a slow process that exits, or whose node stops, before it replies. */
function drawLastCalls(
  draw: RandomPicker,
  nodes: number,
  processes: number,
  end: { readonly atMs: number; readonly node: number },
  holdMs: number,
): Extract<Operation, { kind: "ask" }>[] {
  const to = { owner: end.node, process: draw.between(0, processes - 1) };
  return Array.from({ length: draw.between(1, 2) }, () => ({
    kind: "ask",
    atMs: Math.max(400, end.atMs - draw.between(10, 1_000)),
    node: draw.chance(0.3) ? end.node : draw.between(0, nodes - 1),
    process: draw.between(0, processes - 1),
    to,
    withinMs: 20_000,
    by: "time",
    holdMs,
    answerBytes: 10,
    times: draw.between(1, 3),
  }));
}

/** Generates entries with very large metadata, on a bus whose frame limit is small or shrinks during the run. */
function drawBulk(
  draw: RandomPicker,
  { nodes, processes, restAtMs }: Plan,
): Pick<Plan, "frameBytes" | "operations" | "faults"> {
  if (draw.chance(0.5)) return { operations: [], faults: [] };
  const operations = Array.from({ length: draw.between(1, 12) }, (): Operation => {
    const as = draw.pick(["name", "member"] as const);
    return {
      kind: "bulk",
      atMs: draw.between(400, restAtMs),
      node: draw.between(0, nodes - 1),
      process: draw.between(0, processes - 1),
      as,
      of: `bulk ${draw.between(0, 3)}`,
      bytes: draw.pick([1_000, 3_500, 5_000, 8_000, 70_000]),
    };
  });
  const atMs = draw.between(400, restAtMs);
  const bytes = draw.pick(NARROW_BYTES);
  if (draw.chance(0.5)) return { frameBytes: bytes, operations, faults: [] };
  return { operations, faults: [{ kind: "narrow", atMs, bytes }] };
}

/** Splits a large message into small frames and drops some of them, so that the whole message must be resent. */
function drawTorn(draw: RandomPicker, plan: Plan): Pick<Plan, "frameBytes" | "operations" | "faults"> {
  if (isPartitionFreePlan(plan) || draw.chance(0.8)) return { operations: [], faults: [] };
  const { nodes, processes, restAtMs } = plan;
  const from = draw.between(0, nodes - 1);
  const to = (from + draw.between(1, nodes - 1)) % nodes;
  const atMs = draw.between(700, restAtMs - 600);
  const process = draw.between(0, processes - 1);
  return {
    frameBytes: 4_096,
    operations: [{ kind: "crowd", atMs, node: from, process, groups: draw.between(400, 700) }],
    faults: [{ kind: "deaf", atMs: atMs - 10, forMs: draw.between(20, 500), from, to, share: 0.3 }],
  };
}

/** Tracks, updates and untracks presences under a few keys, so that processes share keys and have several each. */
function drawPresences(draw: RandomPicker, { nodes, processes, restAtMs }: Plan): Operation[] {
  if (draw.chance(0.4)) return [];
  return Array.from(
    { length: draw.between(5, 40) },
    (): Operation => ({
      kind: "present",
      atMs: draw.between(400, restAtMs),
      node: draw.between(0, nodes + 1),
      process: draw.between(0, processes - 1),
      topic: draw.pick(TOPICS),
      key: draw.pick(["ann", "bob", "cid"]),
      how: draw.pick(["track", "track", "update", "untrack"] as const),
      meta: draw.between(0, 1_000),
    }),
  );
}

/**
 * Subscribes and unsubscribes processes and listeners while others broadcast. Some bursts overflow a slow listener's
 * mailbox.
 */
function drawTalks(draw: RandomPicker, { nodes, processes, restAtMs }: Plan): Operation[] {
  if (draw.chance(0.4)) return [];
  const common = (fromMs = 400) => ({
    atMs: draw.between(fromMs, restAtMs),
    node: draw.between(0, nodes + 1),
    process: draw.between(0, processes - 1),
    topic: draw.pick(TOPICS),
  });
  const comings = Array.from({ length: draw.between(4, 20) }, () => ({
    kind: "subscribe" as const,
    ...common(),
    as: draw.pick(SUBSCRIBER_KINDS),
  }));
  const goings = comings
    .filter(() => draw.chance(0.4))
    .map((coming) => ({
      ...coming,
      kind: "unsubscribe" as const,
      atMs: draw.between(coming.atMs, restAtMs),
      by: draw.pick(["hand", "signal"] as const),
    }));
  const words = Array.from({ length: draw.between(5, 40) }, () => {
    const how = draw.pick(["all", "all", "others", "local", "direct"] as const);
    const times = draw.chance(0.2) ? draw.between(5, 12) : draw.between(1, 3);
    const to = how === "direct" ? { to: draw.between(0, nodes + 1) } : {};
    const spared = how === "others" && draw.chance(0.5) ? { spares: "listener" as const } : {};
    return { kind: "broadcast" as const, ...common(), how, times, ...to, ...spared };
  });
  return [...comings, ...goings, ...words];
}

/** Passes a name from process to process by takeover and transfer. Half of the time, this overlaps with a fault. */
function drawRelays(draw: RandomPicker, plan: Plan, faults: readonly Fault[]): Operation[] {
  if (draw.chance(0.3)) return [];
  return Array.from({ length: draw.between(1, 3) }, (_, index) => {
    const at = faults.length > 0 && draw.chance(0.5) ? draw.pick(faults).atMs - STEP_MS : undefined;
    const fromMs = at ?? draw.between(400, plan.restAtMs - 1_200);
    return drawRelay(draw, plan, `relay ${index}`, Math.max(400, fromMs));
  }).flat();
}

function drawRelay(
  draw: RandomPicker,
  { nodes, processes, restAtMs }: Plan,
  name: string,
  fromMs: number,
): Operation[] {
  const operations: Operation[] = [];
  let atMs = fromMs;
  const holder = () => ({ owner: draw.between(0, nodes - 1), process: draw.between(0, processes - 1) });
  const asker = (owner: number): number => (draw.chance(0.6) ? owner : draw.between(0, nodes - 1));
  for (let hand = 0, hands = draw.between(3, 6); hand < hands; hand += 1) {
    const { owner, process } = holder();
    const kind = hand === 0 ? "register" : draw.pick(["takeover", "transfer"] as const);
    operations.push({ kind, atMs, node: asker(owner), name, owner, process });
    const how = draw.pick(["send", "call"] as const);
    const speaker = holder();
    operations.push({
      kind: "say",
      atMs: atMs + draw.between(0, STEP_MS),
      node: speaker.owner,
      process: speaker.process,
      how,
      to: { name },
      times: draw.between(1, 4),
    });
    atMs += draw.between(0, STEP_MS);
  }
  return operations.filter((operation) => operation.atMs <= restAtMs);
}
