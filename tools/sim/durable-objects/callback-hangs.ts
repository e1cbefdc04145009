import type { Logger } from "../../../src/kernel/logging/logger.ts";
import { pause } from "../../../src/kernel/time/clock.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { INVARIANT_HANGING_CALLBACK_IS_LOGGED } from "./invariants.ts";
import type { UserCallbackName } from "./plan.ts";
import type { ObjectSimulationContext } from "./simulation-context.ts";

/** A callback that is still running after this long must have been logged as a warning. */
export const HUNG_CALLBACK_WARNING_DEADLINE_MS = 12_000;

interface HangingCallbackFault {
  affectedNodeName: string | undefined;
  readonly callbackName: UserCallbackName;
  readonly hungCallbackResolvers: (() => void)[];
}

/** Makes user callbacks hang, and checks that their node logs a warning about them. */
export class CallbackHangInjector {
  readonly #simulationContext: ObjectSimulationContext;
  readonly #activeHangs = new Set<HangingCallbackFault>();
  /** Hanging callbacks that no warning has named yet. */
  readonly #hangsNotYetLogged = new Set<{ readonly node: string; readonly subject: string }>();

  constructor(world: ObjectSimulationContext) {
    this.#simulationContext = world;
  }

  /** Makes this callback hang on the next node that runs it, until the returned function is called. */
  makeCallbackHang(callbackName: UserCallbackName): () => void {
    const hang: HangingCallbackFault = {
      affectedNodeName: undefined,
      callbackName,
      hungCallbackResolvers: [],
    };
    this.#activeHangs.add(hang);
    return () => {
      this.#activeHangs.delete(hang);
      for (const resume of hang.hungCallbackResolvers) resume();
    };
  }

  /** Returns a promise for the callback to await if it should hang. @param subject the object key or singleton name */
  hangIfFaultInjected(
    member: NodeInstance,
    callback: UserCallbackName,
    subject: string,
  ): Promise<void> | undefined {
    const hang = [...this.#activeHangs].find(
      (one) => (one.affectedNodeName ?? member.name) === member.name && one.callbackName === callback,
    );
    if (hang === undefined) return undefined;
    hang.affectedNodeName = member.name;
    this.#simulationContext.recordEvent(member.name, `hangs in ${callback} of ${subject}`);
    this.#simulationContext.coveragePoints.add(`${callback} hangs`);
    const unreported = { node: member.name, subject };
    this.#hangsNotYetLogged.add(unreported);
    // Wait on the node's own clock, with a second timer after it, so that a node that was paused can catch up.
    void pause(member.clock, HUNG_CALLBACK_WARNING_DEADLINE_MS)
      .then(() => pause(member.clock, 2_000))
      .then(() => {
        if (member.state === "running" && this.#hangsNotYetLogged.has(unreported))
          this.#simulationContext.reportViolation(
            INVARIANT_HANGING_CALLBACK_IS_LOGGED,
            `${callback} of ${subject} on ${member.name}`,
          );
      });
    return new Promise<void>((resolve) => hang.hungCallbackResolvers.push(resolve)).then(() => {
      this.#hangsNotYetLogged.delete(unreported);
      return pause(member.clock, 0);
    });
  }

  createLoggerForNode(node: string): Logger {
    const logger = this.#simulationContext.cluster.loggerOf(node);
    const warn: Logger["warn"] = (details, message) => {
      logger.warn(details, message);
      for (const each of this.#hangsNotYetLogged)
        if (each.node === node && Object.values(details).includes(each.subject)) {
          this.#hangsNotYetLogged.delete(each);
          this.#simulationContext.coveragePoints.add("a hang is reported");
        }
    };
    return { ...logger, warn };
  }
}
