import { SeededRandom } from "../../../src/kernel/random.ts";
import { byTime, generate } from "../generate.ts";
import { type Fault, type Operation, type Plan, SUBSCRIBER_KINDS } from "../plan.ts";
import { isLosslessPlan, isPartitionFreePlan } from "../plan-predicates.ts";
import { RandomPicker } from "../random-picker.ts";
import { generateSplitBrain } from "../scenarios.ts";
import { drawPursuits } from "./pursuits.ts";
import { drawAgain, drawStories, drawThirdHand } from "./stories.ts";

/** Where processes are present, and what they subscribe to; all nodes watch all of the former. */
export const TOPICS = ["room", "hall"] as const;

/** A name that is registered once, and updated from everywhere. */
export const TALLY = "tally";

/** What operators allow who do not allow much. */
const NARROW_BYTES = [4_096, 16_384, 65_536] as const;

/** How long passes between two owners of a name at most: several claims under way at once, and an owner that knows it is one. */
const STEP_MS = 300;

/**
 * Draws a plan for whole nodes. They are run a hundred times more seldom than machines, so what most of their own work is about
 * must not be rare: names that clash, and names that pass from hand to hand while processes send to them. What the plan is made
 * of besides comes from the same streams as for machines.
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
  // One of them: whoever calls a process besides must not have to wait for long.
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

/** A process joins a group, and says something in the same turn: whoever hears that is to know of the former. */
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

/** One stands still until it is given up. What it was asked meanwhile it reads when it goes on: nobody waits for that any more. */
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

/** Where all else is well one node, or everybody, loses the bus for a while, and its processes go on talking: none of that may be lost. */
function drawOutage(draw: RandomPicker, plan: Plan): Pick<Plan, "operations" | "faults"> {
  if (!isLosslessPlan(plan) || draw.chance(0.6)) return { operations: [], faults: [] };
  const { nodes, processes, restAtMs } = plan;
  const node = draw.between(0, nodes - 1);
  const atMs = draw.between(700, restAtMs - 300);
  const forMs = Math.min(restAtMs - atMs, draw.pick([100, 600, 2_500]));
  const operations = Array.from({ length: draw.between(8, 24) }, (): Operation => {
    const common = {
      // Half of it just before, so that some is under way when the connection goes.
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
  // Several wait for the bus meanwhile, some of them for a moment only.
  for (let count = 0; count < 4; count += 1)
    operations.push({ kind: "await", atMs: atMs + draw.between(0, forMs / 2), what: "flushed", node });
  if (draw.chance(0.3))
    return { operations, faults: [{ kind: "busRestart", atMs, forMs, spreadMs: draw.between(0, 500) }] };
  const noticeMs = draw.chance(0.4) ? 0 : draw.between(1, forMs);
  return { operations, faults: [{ kind: "disconnect", atMs, forMs, node, noticeMs }] };
}

/** Several update the metadata of one name at once: most find that somebody else was faster. */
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

/** While a link loses everything, somebody writes behind it, and waits until the others know. */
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

/** Some meet in a second scope, under names that the first one has too, and speak to each other there. */
function drawAsides(draw: RandomPicker, { nodes, processes, restAtMs }: Plan): Operation[] {
  if (draw.chance(0.5)) return [];
  const fromMs = draw.between(600, Math.max(600, restAtMs - 800));
  const common = (atMs: number) => ({
    kind: "aside" as const,
    atMs: Math.min(restAtMs, atMs),
    node: draw.between(0, nodes - 1),
    process: draw.between(0, processes - 1),
  });
  // One that the first scope has too, or not.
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

/** Who looks on where others do too, most of them for a while only, and some slowly. */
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

/** What programs do now and then, of which no rule must be without an example. */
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

/** Callers with little patience, half of them just before something goes wrong; some answers are larger than frames may be. */
function drawAsks(draw: RandomPicker, plan: Plan): Operation[] {
  const { nodes, processes, restAtMs, faults } = plan;
  if (draw.chance(0.4)) return [];
  const ofNodes = faults.flatMap((fault) => {
    if (fault.kind === "depart") return drawLastCalls(draw, nodes, processes, fault, 500);
    if (fault.kind === "crash") return drawLastCalls(draw, nodes, processes, fault, 4_000);
    // What comes while it stands still is read when it goes on, long after its callers have been told that it is down.
    if (fault.kind !== "pause") return [];
    const calls = drawLastCalls(draw, nodes, processes, { ...fault, atMs: fault.atMs + 1_000 }, 0);
    // Or that they have given it up by themselves, which nobody can tell by a clock.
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

/** One node has many callers at once, whose patience ends one after another, and not in the order in which they came. */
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

/** Of many who call from one node some are answered at once, and the others give up, in no order: its deadlines come and go. */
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
 * A process is asked, has another one asked meanwhile, and that one asks it back: a circle, as far as anybody can tell, until it
 * has gone on to its next message.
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

/** Several wait for answers of a process that takes its time, and ends meanwhile, or its node does. */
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

/** Entries as large as they may be, on a bus that carries little, or less than it did. */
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

/** Frames are small, and of those that a large message takes single ones are lost: it has to be sent again, whole. */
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

/** Some processes come, change and go in a few topics, under few keys: so that several stand under one, and one under several. */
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

/** Processes and listeners come to topics and go, while others speak there: now and then more at once than a slow one can take. */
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

/** A name goes from one process to the next, by takeover and transfer; half of the time while a node comes, goes or fails. */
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
