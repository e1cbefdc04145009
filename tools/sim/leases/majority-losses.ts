import { SeededRandom } from "../../../src/kernel/random.ts";
import { DEFAULT_LEASE_SETTINGS, majorityOf } from "../../../src/lease/settings.ts";
import { RandomPicker } from "../plans/random-picker.ts";
import { generateIdleLeasePlan } from "./generate.ts";
import type { LeaseFault, LeaseOperation, LeaseTestPlan } from "./plan.ts";
import type { OperationsAndFaults } from "./scenarios.ts";

const DAY_MS = 86_400_000;
const DATA_AFTER_RESTART = ["kept", "older", "lost", "wiped"] as const;

/** Adds restarts of most or all servers, and nodes whose wall clocks differ, to an ordinary lease plan. */
export function generateMajorityLossPlan(seed: string): LeaseTestPlan {
  const picker = new RandomPicker(new SeededRandom(`majority losses ${seed}`));
  const base = generateIdleLeasePlan(seed);
  const rolling = new RandomPicker(new SeededRandom(`rolling restart ${seed}`));
  if (rolling.trueWithProbability(0.03)) return toRollingRestartPlan(rolling, base);
  const plan = { ...base, servers: picker.trueWithProbability(0.15) ? 7 : base.servers };
  const wallClocks = picker.pickOneOf(["close", "any"] as const);
  const maxOffsetMs = wallClocks === "close" ? plan.settings.ttlMs / 2 - 1 : DAY_MS;
  const steps = Array.from({ length: plan.nodes }, (_, node): LeaseFault => {
    const atMs = picker.pickOneOf([0, picker.integerBetween(0, plan.restAtMs)]);
    return { kind: "step", atMs, forMs: 0, node, byMs: picker.pickOneOf([-maxOffsetMs, 0, maxOffsetMs]) };
  });
  const otherFaults = plan.faults.filter(({ kind }) => {
    if (kind === "drift") return wallClocks === "any" && plan.areClocksSound;
    return kind !== "step" || wallClocks === "any";
  });
  const losses = Array.from({ length: picker.integerBetween(1, 3) }, () => generateLoss(picker, plan));
  const operations = [...plan.operations, ...losses.flatMap((loss) => loss.operations)];
  return {
    ...plan,
    majorityLosses: { wallClocks },
    areClocksSound: true,
    operations: operations.sort((left, right) => left.atMs - right.atMs),
    faults: [...otherFaults, ...steps, ...losses.flatMap((loss) => loss.faults)],
  };
}

/** Restarts distant servers one at a time. The waiters reach each before the holder does, and the next restart follows at once. */
function toRollingRestartPlan(picker: RandomPicker, plan: LeaseTestPlan): LeaseTestPlan {
  const settings = DEFAULT_LEASE_SETTINGS;
  const delayMs = picker.integerBetween(45, 200);
  const cutMs = picker.integerBetween(1.5 * settings.ttlMs, 2 * settings.ttlMs);
  const turnMs = cutMs + 4 * delayMs;
  const restAtMs = settings.ttlMs + 3 * turnMs;
  const faults = [0, 1, 2].flatMap((server): LeaseFault[] => {
    const atMs = settings.ttlMs + server * turnMs;
    return [
      { kind: "cut", atMs, forMs: cutMs, node: 0, server },
      { kind: "restart", atMs, forMs: 0, server, data: picker.pickOneOf(DATA_AFTER_RESTART) },
    ];
  });
  const operations = [0, 1].flatMap((node) =>
    ["w", "x", "y", "z"].map((name): LeaseOperation => {
      const atMs = node * picker.integerBetween(settings.ttlMs / 2, settings.ttlMs);
      return {
        kind: "acquire",
        atMs,
        node,
        name,
        wait: true,
        timeoutMs: restAtMs - atMs,
        holdMs: node === 0 ? restAtMs : 1,
      };
    }),
  );
  return {
    ...plan,
    ...{
      servers: 3,
      nodes: 2,
      isOnlySlow: true,
      areClocksSound: true,
      settings,
      restAtMs,
      operations,
      faults,
    },
    delayMs: [delayMs - 10, delayMs],
  };
}

/** Restarts servers, together or at an uneven pace, just after one node has taken a name that another then waits for. */
function generateLoss(picker: RandomPicker, plan: LeaseTestPlan): OperationsAndFaults {
  const { nodes, restAtMs, servers } = plan;
  const { ttlMs } = plan.settings;
  const atMs = picker.integerBetween(200, restAtMs - 3 * ttlMs);
  const spreadMs = picker.pickOneOf([0, ttlMs / 2, 2 * ttlMs]);
  const kinds = picker.trueWithProbability(0.5) ? DATA_AFTER_RESTART : [picker.pickOneOf(DATA_AFTER_RESTART)];
  const first = picker.integerBetween(0, servers - 1);
  const faults = Array.from(
    { length: picker.integerBetween(majorityOf(servers), servers) },
    (_, index): LeaseFault => ({
      kind: "restart",
      atMs: atMs + picker.integerBetween(0, spreadMs),
      forMs: 0,
      server: (first + index) % servers,
      data: picker.pickOneOf(kinds),
    }),
  );
  const holder = picker.integerBetween(0, nodes - 1);
  const rival = (holder + 1) % nodes;
  // A paused holder does not learn of the restarts, and a new rival has seen no token.
  if (picker.trueWithProbability(0.5)) faults.push({ kind: "pause", atMs, forMs: 2 * ttlMs, node: holder });
  if (picker.trueWithProbability(0.5)) faults.push({ kind: "crash", atMs, forMs: 0, node: rival });
  const common = { kind: "acquire", name: "w", wait: true, timeoutMs: 4 * ttlMs } as const;
  const operations: LeaseOperation[] = [
    { ...common, atMs: atMs - picker.integerBetween(1, 200), node: holder, holdMs: 3 * ttlMs },
    { ...common, atMs: atMs + 1, node: rival, holdMs: 50 },
  ];
  return { operations, faults };
}

/** True if the plan is outside the conditions of C2: only wall clocks could replace the lost tokens, and they are far apart. */
export function mayTokensFall({ faults, majorityLosses }: LeaseTestPlan): boolean {
  const losesTokens = faults.some((fault) => fault.kind === "restart" && fault.data !== "kept");
  return majorityLosses?.wallClocks === "any" && losesTokens;
}
