import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { RunContext } from "./context.ts";
import { ONE_HOLDER, TOKENS_RISE } from "./rules.ts";

/** Often, so that after a pause this timer is the first to fire. */
const WRITE_EVERY_MS = 25;

/** A lease, or the role of a singleton. */
interface Hold {
  readonly token: bigint | undefined;
  readonly signal: AbortSignal;
  isHeld(): boolean;
}

/** Checks that a name has one holder at a time, as a resource that the name protects would see it. */
export class Holders {
  readonly #world: RunContext;
  readonly #last = new Map<string, { readonly member: NodeInstance; readonly hold: Hold }>();

  constructor(world: RunContext) {
    this.#world = world;
  }

  begin(member: NodeInstance, name: string, hold: Hold): void {
    const last = this.#last.get(name);
    this.#last.set(name, { member, hold });
    if (last !== undefined) {
      const [before, token] = [last.hold.token, hold.token];
      if (before !== undefined && (token === undefined || token <= before))
        this.#world.fail(TOKENS_RISE, `${name} has token ${token} on ${member.name}, after ${before}`);
      // Asking a paused node would wake it. Its next write asks instead.
      if (!last.member.clock.isPaused) this.#check(last.member, name, last.hold);
    }
    const write = (): void => {
      this.#check(member, name, hold);
      const { nodes, plan } = this.#world;
      if (!hold.signal.aborted && nodes.nowMs < plan.restAtMs) member.clock.after(WRITE_EVERY_MS, write);
    };
    write();
  }

  #check(member: NodeInstance, name: string, hold: Hold): void {
    const last = this.#last.get(name);
    if (last?.hold !== hold && member.state !== "gone" && hold.isHeld())
      this.#world.fail(ONE_HOLDER, `${member.name} still holds ${name}, after ${last?.member.name} got it`);
  }
}
