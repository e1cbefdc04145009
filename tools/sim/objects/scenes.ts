import type { RandomPicker } from "../random-picker.ts";
import type { ObjectFault, ObjectOperation } from "./plan.ts";

/** A few things that happen one after another in programs, and hardly ever by chance. */
interface Scene {
  readonly operations: readonly ObjectOperation[];
  readonly faults: readonly ObjectFault[];
  /** Faults must not end before. */
  readonly endsAtMs: number;
}

interface Stage {
  readonly nodes: number;
  /** Nobody else asks for this object, if there is one left. */
  readonly key: string;
  readonly isStrict: boolean;
  readonly restAtMs: number;
}

/** Until a node that is alone has given up its strict objects, and a call that it makes then has waited in vain. */
const ALONE_MS = [12_000, 16_000] as const;
const OUTAGE_MS = 38_000;

/** About as long as a lease lasts, and longer. */
const LEASE_MS = 9_000;
const LONG_PAUSE_MS = [13_000, 18_000] as const;

type Add = Extract<ObjectOperation, { kind: "add" }>;

export function addTo(
  key: string,
  node: number,
  atMs: number,
  workMs = 0,
  last: Add["last"] = "return",
): Add {
  return { kind: "add", atMs, node, key, named: false, workMs, last };
}

export function drawScene(draw: RandomPicker, stage: Stage): Scene {
  const scenes = [
    rush,
    leftAlone,
    postponed,
    handedBack,
    ...(stage.isStrict ? [standstill, standstill] : []),
  ];
  return draw.pick(scenes)(draw, stage);
}

/** One program asks an object for much, as a node leaves. */
function rush(draw: RandomPicker, { key, nodes, restAtMs }: Stage): Scene {
  const atMs = draw.between(1_000, restAtMs);
  const node = draw.between(0, nodes - 1);
  const everyMs = draw.pick([1, 5, 30]);
  // Then it starts again and again.
  const last = draw.pick(["return", "end"] as const);
  const operations = Array.from({ length: draw.between(4, 30) }, (_, index) =>
    addTo(key, node, atMs + index * everyMs, draw.pick([0, 0, 0, 20]), last),
  );
  const leaves = { kind: "drain", node: draw.between(0, nodes - 1), forMs: draw.between(1, 8_000) } as const;
  return { operations, faults: [{ ...leaves, atMs: atMs + draw.between(0, 60) }], endsAtMs: 0 };
}

/** An object sets its alarm, and nobody asks for it again. It may end at once, or move. */
function leftAlone(draw: RandomPicker, { key, nodes, restAtMs }: Stage): Scene {
  const atMs = draw.between(500, draw.pick([3_000, restAtMs]));
  const node = draw.between(0, nodes - 1);
  const afterMs = draw.between(500, 28_000);
  const operations: ObjectOperation[] = [
    addTo(key, node, atMs),
    { kind: "alarm", atMs: atMs + 50, node, key, afterMs },
  ];
  if (draw.chance(0.4)) operations.push(addTo(key, node, atMs + 100, 0, "end"));
  return { operations, faults: [], endsAtMs: 0 };
}

/** An object sets its alarm where it runs, just before it goes to a node that has come back. */
function handedBack(draw: RandomPicker, { key, nodes, restAtMs }: Stage): Scene {
  const atMs = draw.between(3_000, restAtMs);
  const node = draw.between(0, nodes - 1);
  const other = (node + 1) % nodes;
  const awayMs = 1_500;
  const alarm = {
    atMs: atMs + awayMs + draw.between(2_000, 5_000),
    afterMs: draw.between(15_000, 24_000),
  };
  const operations: ObjectOperation[] = [
    addTo(key, other, atMs + awayMs / 2),
    { kind: "alarm", node: other, key, ...alarm },
  ];
  return { operations, faults: [{ kind: "drain", atMs, forMs: awayMs, node }], endsAtMs: 0 };
}

/** An object works when its alarm is due, and the next call puts that off. */
function postponed(draw: RandomPicker, { key, nodes, restAtMs }: Stage): Scene {
  const atMs = draw.between(1_000, restAtMs);
  const node = draw.between(0, nodes - 1);
  const operations: ObjectOperation[] = [
    { kind: "alarm", atMs, node, key, afterMs: 200 },
    addTo(key, node, atMs + 100, 300),
    { kind: "postpone", atMs: atMs + draw.between(110, 190), node, key, afterMs: draw.between(500, 5_000) },
  ];
  return { operations, faults: [], endsAtMs: 0 };
}

/** A node stands still for longer than its leases last, with calls in line, while others go on with the same object. */
function standstill(draw: RandomPicker, { key, nodes, restAtMs }: Stage): Scene {
  const atMs = draw.between(3_000, Math.max(3_000, restAtMs - LONG_PAUSE_MS[1]));
  const forMs = draw.between(...LONG_PAUSE_MS);
  const node = draw.between(0, nodes - 1);
  const before = Array.from({ length: draw.between(2, 5) }, () =>
    addTo(key, node, atMs - draw.between(10, 100), draw.between(100, 500)),
  );
  const meanwhile = Array.from({ length: draw.between(1, 3) }, () =>
    addTo(key, (node + 1) % nodes, atMs + draw.between(LEASE_MS, forMs)),
  );
  const operations = [addTo(key, node, atMs - 1_000), ...before, ...meanwhile];
  return { operations, faults: [{ kind: "pause", atMs, forMs, node }], endsAtMs: atMs + forMs };
}

/** What plans with strict objects have now and then, whatever else is played in them. */
export function drawRareScene(draw: RandomPicker, stage: Omit<Stage, "isStrict">): Scene {
  return draw.pick([outage, rollingRestart])(draw, stage);
}

/** Each node is replaced within seconds, and what the owners before it asked the store for comes once more. */
function rollingRestart(draw: RandomPicker, { key, nodes, restAtMs }: Omit<Stage, "isStrict">): Scene {
  const atMs = draw.between(3_000, restAtMs);
  const everyMs = draw.between(500, 1_000);
  const forMs = (nodes + 1) * everyMs;
  const drains = Array.from(
    { length: nodes },
    (_, node) => ({ kind: "drain", atMs: atMs + (node + 1) * everyMs, forMs: 100, node }) as const,
  );
  const operations = Array.from({ length: 4 * (nodes + 2) }, (_, index) =>
    addTo(key, index % nodes, atMs + Math.round((index * everyMs) / 4)),
  );
  return {
    operations,
    faults: [{ kind: "store", atMs, forMs, what: "double" }, ...drains],
    endsAtMs: atMs + forMs,
  };
}

/** A node of strict objects is alone for so long that it knows of nobody to send a call to until the time of that is up. */
function outage(draw: RandomPicker, { key, nodes, restAtMs }: Omit<Stage, "isStrict">): Scene {
  const atMs = draw.between(1_000, restAtMs);
  const node = draw.between(0, nodes - 1);
  const operations = [addTo(key, node, atMs + draw.between(...ALONE_MS))];
  const alone = { atMs, forMs: OUTAGE_MS, node };
  const fault = draw.chance(0.5)
    ? ({ kind: "disconnect", ...alone } as const)
    : ({ kind: "cut", ...alone, leases: true } as const);
  return { operations, faults: [fault], endsAtMs: atMs + OUTAGE_MS };
}
