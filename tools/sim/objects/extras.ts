import { shardOf } from "../../../src/features/objects/shards.ts";
import type { Random } from "../../../src/kernel/random.ts";
import { RandomPicker } from "../random-picker.ts";
import { LIST } from "./definition.ts";
import { REPORTED_MS } from "./hangs.ts";
import { CALLBACKS, type ObjectFault, type ObjectOperation, type ObjectPlan } from "./plan.ts";
import { addTo } from "./scenes.ts";
import { MOVES_ON_MS } from "./singletons.ts";

type Extra = (draw: RandomPicker, plan: ObjectPlan) => ObjectPlan;

/** Three keys of one shard. */
const NEIGHBOURS: readonly string[] = Array.from({ length: 10_000 }, (_, index) => `g${index}`)
  .filter((key) => shardOf(LIST, key) === shardOf(LIST, "g0"))
  .slice(0, 3);

/** Each with the share of plans that it is added to, and a random stream of its own. */
const EXTRAS: Readonly<Record<string, readonly [chance: number, add: Extra]>> = {
  singleton: [0.3, singleton],
  locks: [0.15, locks],
  absence: [0.25, absence],
  failures: [0.25, failures],
  longCall: [0.15, longCall],
  hang: [0.2, hang],
  slowStore: [0.1, slowStore],
  endBeforeAlarm: [0.06, endBeforeAlarm],
  onStopCalls: [0.1, (_draw, plan) => ({ ...plan, onStopCalls: true })],
  listsShards: [0.7, (_draw, plan) => ({ ...plan, listsShards: true })],
};

/** Adds singletons, strict names, and users' code and stores that fail, take long or hang. */
export function withExtras(random: Random, drawn: ObjectPlan): ObjectPlan {
  let plan = drawn;
  for (const [name, [chance, add]] of Object.entries(EXTRAS)) {
    const draw = new RandomPicker(random.fork(name));
    if (draw.chance(chance)) plan = add(draw, plan);
  }
  return plan;
}

function adding(plan: ObjectPlan, operations: ObjectOperation[], faults: ObjectFault[] = []): ObjectPlan {
  const inOrder = <T extends { atMs: number }>(all: T[]): T[] =>
    all.sort((one, other) => one.atMs - other.atMs);
  const endsMs = [...operations.map(({ atMs }) => atMs), ...faults.map(({ atMs, forMs }) => atMs + forMs)];
  return {
    ...plan,
    restAtMs: Math.max(plan.restAtMs, ...endsMs),
    operations: inOrder([...plan.operations, ...operations]),
    faults: inOrder([...plan.faults, ...faults]),
  };
}

function anywhere(draw: RandomPicker, { nodes, restAtMs }: ObjectPlan): { atMs: number; node: number } {
  return { atMs: draw.between(0, restAtMs), node: draw.between(0, nodes - 1) };
}

function singleton(draw: RandomPicker, plan: ObjectPlan): ObjectPlan {
  const operations = Array.from({ length: draw.between(5, 40) }, () => ({
    kind: draw.chance(0.3) ? ("resign" as const) : ("note" as const),
    ...anywhere(draw, plan),
  }));
  return {
    ...adding(plan, operations),
    singleton: { strict: draw.chance(0.5), workMs: draw.pick([0, 20, 700]) },
  };
}

function locks(draw: RandomPicker, plan: ObjectPlan): ObjectPlan {
  const operations = Array.from({ length: draw.between(2, 12) }, () => ({
    kind: "lock" as const,
    ...anywhere(draw, plan),
    name: draw.pick(["x", "x", "y"]),
    wait: draw.chance(0.7),
    holdMs: draw.between(0, draw.pick([100, 3_000, 20_000])),
    by: draw.pick(["release", "exit"] as const),
  }));
  return adding(plan, operations);
}

/** A node is away until others have taken its singleton and its strict names. */
function absence(draw: RandomPicker, plan: ObjectPlan): ObjectPlan {
  const hasNames = plan.singleton !== undefined || plan.operations.some(({ kind }) => kind === "lock");
  if (!hasNames || plan.variant === "memory") return plan;
  const away = { ...anywhere(draw, plan), forMs: draw.between(12_000, 16_000) };
  const fault: ObjectFault = draw.chance(0.6)
    ? { kind: "pause", ...away, ofSingleton: true }
    : { kind: "cut", ...away, leases: true };
  return adding(plan, [], [fault]);
}

/** Alarms fail after `self.save()`, and calls throw after `self.end({ forget: true })`. */
function failures(draw: RandomPicker, plan: ObjectPlan): ObjectPlan {
  const ways = plan.variant === "memory" ? (["throw"] as const) : (["throw", "throw", "crash"] as const);
  const operations = plan.operations.map((each): ObjectOperation => {
    if (each.kind === "alarm" && draw.chance(0.5)) return { ...each, afterSave: draw.pick(ways) };
    return each.kind === "add" && each.last === "throw" ? { ...each, last: "forgetAndThrow" } : each;
  });
  return { ...plan, operations };
}

/** A node drains while one object works for long, and the others in its shard are called. */
function longCall(draw: RandomPicker, plan: ObjectPlan): ObjectPlan {
  const [busy = "", ...idle] = NEIGHBOURS;
  const atMs = draw.between(3_000, 8_000);
  const node = draw.between(0, plan.nodes - 1);
  const caller = (node + 1) % plan.nodes;
  const operations = [
    ...NEIGHBOURS.map((key) => addTo(key, caller, atMs - 500)),
    addTo(busy, caller, atMs - 100, draw.between(4_000, 15_000), draw.pick(["return", "poll"] as const)),
    ...idle.map((key) => addTo(key, caller, atMs + draw.between(0, 4_000))),
  ];
  const deadlineMs = draw.pick([2_000, 5_000, 30_000]);
  return adding(plan, operations, [{ kind: "drain", atMs, forMs: 1_000, node, deadlineMs }]);
}

/** Some rules hold only where nothing else goes wrong. */
function perhapsWithoutFaults(draw: RandomPicker, plan: ObjectPlan): ObjectPlan {
  return draw.chance(0.5) ? { ...plan, faults: [] } : plan;
}

function hang(draw: RandomPicker, plan: ObjectPlan): ObjectPlan {
  const { atMs, node } = anywhere(draw, plan);
  if (plan.singleton === undefined) {
    const callback = draw.pick(CALLBACKS.slice(2));
    const forMs = draw.pick([draw.between(1, REPORTED_MS), 1.5 * REPORTED_MS]);
    // These reach each of the callbacks.
    const operations: ObjectOperation[] = [
      { kind: "alarm", atMs: atMs + 10, node, key: "i", afterMs: 100 },
      addTo("i", node, atMs + 500, 0, "end"),
    ];
    return adding(plan, operations, [{ kind: "hang", atMs, forMs, callback }]);
  }
  // Wherever the singleton runs, it has to move.
  const resigns = Array.from({ length: plan.nodes }, (_, place) => ({
    kind: "resign" as const,
    atMs: atMs + 500 * (place + 1),
    node: place,
  }));
  const callback = draw.pick(CALLBACKS.slice(0, 2));
  return adding(perhapsWithoutFaults(draw, plan), resigns, [
    { kind: "hang", atMs, forMs: MOVES_ON_MS + 5_000, callback },
  ]);
}

/** An object ends with its alarm set, and is not called again. */
function endBeforeAlarm(draw: RandomPicker, plan: ObjectPlan): ObjectPlan {
  if (plan.variant === "memory") return plan;
  const { atMs, node } = anywhere(draw, plan);
  const alarm = { kind: "alarm", atMs, node, key: "j", afterMs: draw.between(3_000, 8_000) } as const;
  return adding(perhapsWithoutFaults(draw, plan), [alarm, addTo("j", node, atMs + 100, 0, "end")]);
}

function slowStore(draw: RandomPicker, plan: ObjectPlan): ObjectPlan {
  if (plan.variant === "memory") return plan;
  const { atMs, node } = anywhere(draw, plan);
  if (draw.chance(0.5))
    return adding(plan, [], [{ kind: "store", atMs, forMs: draw.between(1, 4_000), what: "hang" }]);
  const call = { kind: "patient", atMs: atMs + 1, node, key: "h" } as const;
  return adding(
    perhapsWithoutFaults(draw, plan),
    [call],
    [{ kind: "store", atMs, forMs: 25_000, what: "crawl" }],
  );
}
