import { SeededRandom } from "../../../src/kernel/random.ts";
import { OBJECTS } from "../any-plan.ts";
import { RandomPicker } from "../random-picker.ts";
import { withExtras } from "./extras.ts";
import { CALM_CLOG_MS, type ObjectFault, type ObjectOperation, type ObjectPlan } from "./plan.ts";
import { drawRareScene, drawScene } from "./scenes.ts";

const KEYS = ["a", "b", "c", "d", "e", "f"];

/** The first three in all plans. In memory, only what leaves in good order keeps its states. */
const KINDS = [
  "drain",
  "deploy",
  "clog",
  "crash",
  "pause",
  "disconnect",
  "cut",
  "clock",
  "store",
  "store",
] as const;

/** In so many plans something is played on top. */
const SCENES = 0.3;
/** Of those with strict objects. They take longer. */
const RARE_SCENES = 0.15;

/** How long after the last fault an alarm may be due. */
const FAR_ALARM_MS = 20_000;

/** Draws a plan: mostly few objects that are asked for a lot, while owners come and go. */
export function generateObjects(seed: string): ObjectPlan {
  const random = new SeededRandom(seed);
  const draw = new RandomPicker(random.fork("shape"));
  const nodes = draw.between(2, 4);
  const variant = draw.pick(["available", "strict", "memory"] as const);
  const restAtMs = draw.between(3_000, variant === "strict" ? 25_000 : 15_000);
  const keys = KEYS.slice(0, draw.between(1, KEYS.length));
  const asks = new RandomPicker(random.fork("operations"));
  const count = asks.between(5, 80);
  const operations = Array.from({ length: count }, () => drawOperation(asks, nodes, keys, restAtMs)).flat();
  const wrongs = new RandomPicker(random.fork("faults"));
  const faults = Array.from({ length: wrongs.pick([0, 1, 1, 2, 3, 5]) }, () =>
    drawFault(wrongs, nodes, variant, restAtMs),
  );
  const scenes = new RandomPicker(random.fork("scenes"));
  const hasScene = variant !== "memory" && scenes.chance(SCENES);
  const key = KEYS[keys.length] ?? scenes.pick(keys);
  const isStrict = variant === "strict";
  const played = hasScene ? [drawScene(scenes, { nodes, key, isStrict, restAtMs })] : [];
  const rare = new RandomPicker(random.fork("rare scenes"));
  if (isStrict && rare.chance(RARE_SCENES)) played.push(drawRareScene(rare, { nodes, key, restAtMs }));
  return withExtras(random.fork("extras"), {
    format: 1,
    workload: OBJECTS,
    seed,
    nodes,
    variant,
    idleMs: draw.pick([500, 2_000, 60_000]),
    delayMs: [0.2, draw.pick([1, 5, 20])],
    restAtMs: Math.max(restAtMs, ...played.map(({ endsAtMs }) => endsAtMs)),
    operations: [...operations, ...played.flatMap((scene) => scene.operations)].sort(
      (one, other) => one.atMs - other.atMs,
    ),
    faults: [...faults, ...played.flatMap((scene) => scene.faults)].sort(
      (one, other) => one.atMs - other.atMs,
    ),
  });
}

function drawOperation(
  draw: RandomPicker,
  nodes: number,
  keys: readonly string[],
  restAtMs: number,
): ObjectOperation[] {
  const asked = { atMs: draw.between(0, restAtMs), node: draw.between(0, nodes - 1), key: draw.pick(keys) };
  const chance = draw.fraction();
  if (chance < 0.15) return [{ kind: "read", ...asked }];
  if (chance < 0.22) {
    // Of an object that is put away, the next owner has to find it.
    const longest = draw.chance(0.8) ? 8_000 : restAtMs - asked.atMs + FAR_ALARM_MS;
    return [{ kind: "alarm", ...asked, afterMs: draw.between(0, longest) }];
  }
  if (chance < 0.32) {
    const others = Array.from({ length: draw.between(1, 3) }, () => draw.pick(keys));
    const ask = { kind: "ask", ...asked, others } as const;
    const [last = asked.key, ...before] = others.toReversed();
    // The other way round at the same time: each waits for the other.
    const back = { ...ask, key: last, others: [...before, asked.key], node: draw.between(0, nodes - 1) };
    return draw.chance(0.5) ? [ask] : [ask, back];
  }
  const named = draw.chance(0.4);
  const again = {
    afterMs: draw.between(0, draw.pick([10, 1_000, 10_000])),
    node: draw.between(0, nodes - 1),
  };
  return [
    {
      kind: "add",
      ...asked,
      named,
      again: named && draw.chance(0.3) ? again : undefined,
      workMs: draw.chance(0.7) ? 0 : draw.between(1, draw.pick([300, 300, 3_000])),
      last: draw.chance(0.8) ? "return" : draw.pick(["throw", "save", "end"]),
    },
  ];
}

function drawFault(
  draw: RandomPicker,
  nodes: number,
  variant: ObjectPlan["variant"],
  restAtMs: number,
): ObjectFault {
  // Leases last for 10 s: only who is away for longer comes back to find another owner.
  const longestMs = variant === "strict" ? draw.pick([8_000, 20_000]) : 8_000;
  const lasting = { atMs: draw.between(0, restAtMs), forMs: draw.between(1, longestMs) };
  const node = draw.between(0, nodes - 1);
  const kind = draw.pick(variant === "memory" ? KINDS.slice(0, 3) : KINDS);
  switch (kind) {
    case "clog":
      return {
        kind,
        ...lasting,
        node,
        to: (node + draw.between(1, nodes - 1)) % nodes,
        byMs: draw.between(5, variant === "memory" ? CALM_CLOG_MS : 500),
      };
    case "cut":
      return { kind, ...lasting, node, leases: draw.chance(0.7) };
    case "store":
      return {
        kind,
        ...lasting,
        what: draw.pick(["stall", "refuse", "loseAnswers", "slow", "slow", "double", "rob"] as const),
      };
    case "clock":
      return {
        kind,
        ...lasting,
        node,
        rate: draw.pick([0.3, 0.7, 0.995, 1.005, 1.5, 2]),
        stepMs: draw.pick([0, 0, -5_000, 5_000]),
      };
    default:
      return { kind, ...lasting, node };
  }
}
