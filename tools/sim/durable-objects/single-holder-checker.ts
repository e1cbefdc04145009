import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { INVARIANT_AT_MOST_ONE_LEASE_HOLDER, INVARIANT_FENCING_TOKENS_INCREASE } from "./invariants.ts";
import type { ObjectSimulationContext } from "./simulation-context.ts";

/** A short interval, so that this timer is the first to fire after a process pause. */
const LEASE_CHECK_INTERVAL_MS = 25;

/** A lease on a strict name, or a singleton's role. */
interface LeaseHandle {
  readonly token: bigint | undefined;
  readonly signal: AbortSignal;
  isHeld(): boolean;
}

/** Checks that a name has one holder at a time, from the viewpoint of a resource that the name protects. */
export class MutualExclusionChecker {
  readonly #simulationContext: ObjectSimulationContext;
  readonly #lastHolderByLeaseName = new Map<
    string,
    { readonly member: NodeInstance; readonly hold: LeaseHandle }
  >();

  constructor(world: ObjectSimulationContext) {
    this.#simulationContext = world;
  }

  trackLeaseHolder(member: NodeInstance, name: string, hold: LeaseHandle): void {
    const last = this.#lastHolderByLeaseName.get(name);
    this.#lastHolderByLeaseName.set(name, { member, hold });
    if (last !== undefined) {
      const [before, token] = [last.hold.token, hold.token];
      if (before !== undefined && (token === undefined || token <= before))
        this.#simulationContext.reportViolation(
          INVARIANT_FENCING_TOKENS_INCREASE,
          `${name} has token ${token} on ${member.name}, after ${before}`,
        );
      // Querying a paused or busy node would wake it, so its next simulated write does the check instead.
      const { isBusy, isPaused } = last.member.clock;
      if (!isPaused && !isBusy) this.#checkSingleHolder(last.member, name, last.hold);
    }
    const write = (): void => {
      this.#checkSingleHolder(member, name, hold);
      const { cluster, plan } = this.#simulationContext;
      if (!hold.signal.aborted && cluster.nowMs < plan.restAtMs)
        member.clock.after(LEASE_CHECK_INTERVAL_MS, write);
    };
    write();
  }

  #checkSingleHolder(member: NodeInstance, name: string, hold: LeaseHandle): void {
    const last = this.#lastHolderByLeaseName.get(name);
    if (last?.hold !== hold && member.state !== "gone" && hold.isHeld())
      this.#simulationContext.reportViolation(
        INVARIANT_AT_MOST_ONE_LEASE_HOLDER,
        `${member.name} still holds ${name}, after ${last?.member.name} got it`,
      );
  }
}
