import { z } from "zod";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { CHANNELS, parseWorkloadPlan } from "../any-plan.ts";
import { faultSchema, type ObjectFault } from "../objects/plan.ts";
import { RandomPicker } from "../random-picker.ts";
import { lastActionEndMs, type ShrinkSteps, withEarlierQuiescence, withShorterDurations } from "../shrink.ts";

export const NODES = 3;
export const CLIENTS = 4;
/** A `historyBytes` that no plan fills. */
export const LARGE_LOG = 262_144;
/** By then the nodes know each other. */
const START_MS = 1_000;

const ms = z.number().min(0);
const node = z.int().min(0).lt(NODES);
const client = z.int().min(0).lt(CLIENTS);
const count = z.int().min(1);

const operation = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("broadcast"), atMs: ms, node, count }),
  z.object({ kind: z.literal("call"), atMs: ms, client, count }),
  /** The client loses its connection, and connects to that node after `afterMs`. */
  z.object({ kind: z.literal("rejoin"), atMs: ms, client, node, afterMs: ms }),
  /** The client sends its first successful call again, however old that is. */
  z.object({ kind: z.literal("repeat"), atMs: ms, client }),
]);
export type ChannelOperation = z.infer<typeof operation>;

const planSchema = z.object({
  format: z.literal(1),
  workload: z.literal(CHANNELS),
  seed: z.string(),
  isStored: z.boolean(),
  historyBytes: count,
  delayMs: z.tuple([ms, ms]),
  restAtMs: ms,
  operations: z.array(operation),
  faults: z.array(faultSchema),
});
export type ChannelPlan = z.infer<typeof planSchema>;

/** @throws SyntaxError, Error if the text is not such a plan */
export function parseChannelPlan(text: string): ChannelPlan {
  return parseWorkloadPlan(text, planSchema, CHANNELS);
}

export const SIMPLER_CHANNELS: ShrinkSteps<ChannelPlan> = {
  changes: [(plan) => withEarlierQuiescence(plan, lastActionEndMs(plan))],
  withLowerNodeIndexes: () => [],
  faults: withShorterDurations,
  operations: (each) => ("count" in each && each.count > 1 ? [{ ...each, count: 1 }] : []),
};

export function generateChannels(seed: string): ChannelPlan {
  const draw = new RandomPicker(new SeededRandom(seed).fork("plan"));
  const isStored = draw.chance(0.65);
  const restAtMs = draw.between(4_000, 25_000);
  const kinds = draw.pick([["drain"], ["drain", "crash"], FAULTS, FAULTS, FAULTS] as const);
  const maxDelayMs = draw.pick([1, 5, 20]);
  const tour = draw.chance(0.4) ? drawTour(draw, restAtMs, maxDelayMs) : undefined;
  const faults =
    tour?.faults ??
    Array.from({ length: draw.pick([1, 1, 2, 3, 5]) }, () =>
      drawFault(draw, draw.pick(kinds), restAtMs),
    ).filter(({ kind }) => isStored || kind !== "store");
  // Operations come in clusters, many of them around the start or end of a fault, so that they race.
  const edges = faults.flatMap(({ atMs, forMs }) => [atMs, atMs + forMs]).filter((atMs) => atMs < restAtMs);
  const operations = Array.from({ length: draw.between(2, 16) }, () => {
    const atMs = edges.length > 0 && draw.chance(0.4) ? draw.pick(edges) : draw.between(START_MS, restAtMs);
    const spreadMs = draw.pick([5, 30, 500]);
    return Array.from({ length: draw.between(1, 8) }, () =>
      drawOperation(draw, Math.min(restAtMs, atMs + draw.between(-spreadMs, spreadMs))),
    );
  }).flat();
  operations.push(...(tour?.operations ?? []));
  // An object forgets an id only after 64 others and 15 s.
  if (restAtMs > 20_000 && draw.chance(0.5))
    operations.push(
      { kind: "call", atMs: START_MS, client: 0, count: 40 },
      { kind: "call", atMs: restAtMs - 2_000, client: 1, count: 70 },
      { kind: "repeat", atMs: restAtMs - 500, client: 0 },
    );
  // The last client sees only the empty log, and returns at the end.
  const away = { kind: "rejoin", atMs: START_MS, client: CLIENTS - 1, node: 0, afterMs: restAtMs } as const;
  const isOther = (each: ChannelOperation): boolean => each.kind !== "rejoin" || each.client !== away.client;
  const played = !isStored && draw.chance(0.5) ? [away, ...operations.filter(isOther)] : operations;
  return {
    format: 1,
    workload: CHANNELS,
    seed,
    isStored,
    historyBytes: draw.pick([400, LARGE_LOG, LARGE_LOG]),
    delayMs: [0.2, maxDelayMs],
    restAtMs,
    operations: played.sort((one, other) => one.atMs - other.atMs),
    faults: faults.sort((one, other) => one.atMs - other.atMs),
  };
}

/** The same fault hits each node in turn, and so also the owners, while broadcasts and calls are on their way. */
function drawTour(
  draw: RandomPicker,
  restAtMs: number,
  maxDelayMs: number,
): Pick<ChannelPlan, "faults" | "operations"> {
  const kind = draw.pick(["crash", "crash", "cut", "disconnect"] as const);
  const stepMs = Math.floor((restAtMs - START_MS) / NODES);
  const forMs = draw.between(20, draw.pick([100, stepMs - 200]));
  const faults: ObjectFault[] = [];
  const operations: ChannelOperation[] = [];
  for (let node = 0; node < NODES; node += 1) {
    const atMs = START_MS + node * stepMs + 100;
    faults.push({ ...drawFault(draw, kind, restAtMs), atMs, forMs, ...{ node } });
    for (let client = 0; client < CLIENTS; client += 1) {
      const justBefore = (): number => atMs - draw.between(0, maxDelayMs + 10);
      operations.push(
        { kind: "broadcast", atMs: justBefore(), node: client % NODES, count: 1 },
        { kind: "call", atMs: justBefore(), client, count: 1 },
        { kind: "call", atMs: atMs + forMs + draw.between(-20, 50), client, count: 1 },
        { kind: "rejoin", atMs: atMs + forMs + 100, client, node: draw.between(0, NODES - 1), afterMs: 0 },
      );
    }
  }
  return { faults, operations };
}

function drawOperation(draw: RandomPicker, atMs: number): ChannelOperation {
  const [node, client] = [draw.between(0, NODES - 1), draw.between(0, CLIENTS - 1)];
  const count = draw.pick([1, 1, 1, 2, 6]);
  return draw.pick<ChannelOperation>([
    { kind: "broadcast", atMs, node, count },
    { kind: "call", atMs, client, count },
    { kind: "rejoin", atMs, client, node, afterMs: draw.between(0, draw.pick([0, 0, 50, 8_000])) },
  ]);
}

const FAULTS = ["drain", "crash", "cut", "cut", "pause", "disconnect", "deaf", "clog", "store"] as const;
const STORE_FAULTS = ["stall", "refuse", "loseAnswers", "slow", "double", "rob"] as const;

function drawFault(draw: RandomPicker, kind: (typeof FAULTS)[number], restAtMs: number): ObjectFault {
  const forMs = draw.between(1, draw.pick([300, 8_000, 15_000]));
  const lasting = { atMs: draw.between(START_MS, restAtMs), forMs };
  const node = draw.between(0, NODES - 1);
  const to = (node + draw.between(1, NODES - 1)) % NODES;
  if (kind === "store") return { kind, ...lasting, what: draw.pick(STORE_FAULTS) };
  if (kind === "cut") return { kind, ...lasting, node, leases: false };
  if (kind === "deaf") return { kind, ...lasting, node, to, share: draw.pick([0.3, 1]) };
  if (kind === "clog") return { kind, ...lasting, node, to, byMs: draw.between(5, 500) };
  return { kind, ...lasting, node };
}
