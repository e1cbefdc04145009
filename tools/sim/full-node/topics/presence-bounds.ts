import type { TestPlan } from "../../plans/plan.ts";
import type { PlannedFault } from "../../plans/plan-faults.ts";

/** How long the repair of presences may take after a loss has ended, apart from network delays. Clocks may run 10% slow. */
export const PRESENCE_REPAIR_MS = {
  /** A node has reconnected, or has seen a peer come up. One request may have to be repeated. */
  noticed: 1_200,
  /** A link has lost everything for a while. */
  unnoticed: 5_600,
  /** Any frames were lost, including repairs. */
  arbitrary: 34_000,
} as const;

/** A period in which frames between two nodes may be lost. */
interface Loss {
  readonly fault: PlannedFault;
  readonly fromMs: number;
  readonly untilMs: number;
  readonly repairMs: number;
}

/** The faults of a plan that affect the presences exchanged by two nodes. */
export class PairFaults {
  readonly #losses: readonly Loss[];
  readonly #pauses: readonly { readonly atMs: number; readonly forMs: number }[];
  readonly #lagMs: number;

  /** @param lagMs the time that one exchange of presences takes without faults */
  constructor({ faults, restAtMs }: TestPlan, pair: readonly [number, number], lagMs: number) {
    this.#lagMs = lagMs;
    this.#pauses = faults.flatMap((fault) =>
      fault.kind === "pause" && pair.includes(fault.node) ? fault : [],
    );
    const losses = faults.flatMap((fault): Loss[] => {
      const repairMs = repairTimeOf(fault, pair);
      if (repairMs === undefined) return [];
      const forMs = ("forMs" in fault ? fault.forMs : 0) + ("spreadMs" in fault ? fault.spreadMs : 0);
      return [{ fault, fromMs: fault.atMs, untilMs: Math.min(restAtMs, fault.atMs + forMs), repairMs }];
    });
    const mayLoseRepair = (loss: Loss, { fromMs, untilMs }: Omit<Loss, "fault" | "repairMs">): boolean =>
      untilMs >= loss.fromMs && fromMs <= loss.untilMs + loss.repairMs + lagMs;
    const pauses = this.#pauses.map(({ atMs, forMs }) => ({ fromMs: atMs, untilMs: atMs + forMs }));
    this.#losses = losses.map((loss) => {
      // A paused node's repair timers stand still.
      const pausedMs = pauses.reduce((sum, each) => sum + (each.untilMs - each.fromMs), 0);
      const isAlone = !losses.some((other) => other !== loss && mayLoseRepair(loss, other));
      return { ...loss, repairMs: (isAlone ? loss.repairMs : PRESENCE_REPAIR_MS.arbitrary) + pausedMs };
    });
  }

  /** True if a loss may not have been repaired at some time in this period, or one of the nodes may be behind. */
  mayBeUnrepaired(fromMs: number, untilMs: number): boolean {
    const sinceMs = fromMs - this.#lagMs;
    return (
      this.#pauses.some(({ atMs, forMs }) => atMs <= untilMs && atMs + forMs >= sinceMs) ||
      this.#losses.some((loss) => loss.fromMs <= untilMs && loss.untilMs + loss.repairMs >= sinceMs)
    );
  }

  /**
   * True if a topic that loads in this period may miss the other node's presences. That takes a fault which loses a request or its
   * answer, but not the frame right behind it, and which neither node notices.
   */
  mayBreakLoad(fromMs: number, untilMs: number): boolean {
    return this.#losses.some(
      ({ fault, ...loss }) =>
        loss.fromMs <= untilMs &&
        loss.untilMs >= fromMs &&
        !["disconnect", "slowConsumer", "busRestart"].includes(fault.kind) &&
        !(fault.kind === "deaf" && fault.share === undefined),
    );
  }
}

/** Undefined if the fault loses no frames between these nodes. */
function repairTimeOf(fault: PlannedFault, pair: readonly number[]): number | undefined {
  const { arbitrary, noticed, unnoticed } = PRESENCE_REPAIR_MS;
  switch (fault.kind) {
    case "disconnect":
    case "slowConsumer":
      return pair.includes(fault.node) ? noticed : undefined;
    case "busRestart":
      return noticed;
    case "deaf":
      if (!pair.includes(fault.from) || !pair.includes(fault.to)) return undefined;
      return fault.share === undefined ? unnoticed : arbitrary;
    case "cut":
      return fault.sides.some((side) => pair.every((node) => side.includes(node))) ? undefined : unnoticed;
    case "break":
      return unnoticed;
    default:
      return undefined;
  }
}
