import { pause } from "../../../src/kernel/clock.ts";
import type { Logger } from "../../../src/kernel/logger.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { INVARIANT_HANGING_USER_CALLBACK_IS_REPORTED } from "./invariants.ts";
import type { CallbackName } from "./plan.ts";
import type { ObjectRunContext } from "./run-context.ts";

/** A callback that is still running after this long must have been logged as a warning. */
export const HANG_WARNING_DEADLINE_MS = 12_000;

interface CallbackHang {
  node: string | undefined;
  readonly callback: CallbackName;
  readonly resumeCallbacks: (() => void)[];
}

/** Makes user callbacks hang, and checks that their node logs a warning about them. */
export class CallbackHangInjector {
  readonly #simulationContext: ObjectRunContext;
  readonly #activeHangs = new Set<CallbackHang>();
  /** Hanging callbacks that no warning has named yet. */
  readonly #unreportedHangs = new Set<{ readonly node: string; readonly subject: string }>();

  constructor(world: ObjectRunContext) {
    this.#simulationContext = world;
  }

  /** Makes this callback hang on the next node that runs it, until the returned function is called. */
  startHang(callback: CallbackName): () => void {
    const hang: CallbackHang = { node: undefined, callback, resumeCallbacks: [] };
    this.#activeHangs.add(hang);
    return () => {
      this.#activeHangs.delete(hang);
      for (const resume of hang.resumeCallbacks) resume();
    };
  }

  /** Returns a promise for the callback to await if it should hang. @param subject the object key or singleton name */
  maybeHang(member: NodeInstance, callback: CallbackName, subject: string): Promise<void> | undefined {
    const hang = [...this.#activeHangs].find(
      (one) => (one.node ?? member.name) === member.name && one.callback === callback,
    );
    if (hang === undefined) return undefined;
    hang.node = member.name;
    this.#simulationContext.recordEvent(member.name, `hangs in ${callback} of ${subject}`);
    this.#simulationContext.coverage.add(`${callback} hangs`);
    const unreported = { node: member.name, subject };
    this.#unreportedHangs.add(unreported);
    // Wait on the node's own clock, with a second timer after it, so that a node that was paused can catch up.
    void pause(member.clock, HANG_WARNING_DEADLINE_MS)
      .then(() => pause(member.clock, 2_000))
      .then(() => {
        if (member.state === "running" && this.#unreportedHangs.has(unreported))
          this.#simulationContext.fail(
            INVARIANT_HANGING_USER_CALLBACK_IS_REPORTED,
            `${callback} of ${subject} on ${member.name}`,
          );
      });
    return new Promise<void>((resolve) => hang.resumeCallbacks.push(resolve)).then(() => {
      this.#unreportedHangs.delete(unreported);
      return pause(member.clock, 0);
    });
  }

  loggerOf(node: string): Logger {
    const logger = this.#simulationContext.nodes.loggerOf(node);
    const warn: Logger["warn"] = (details, message) => {
      logger.warn(details, message);
      for (const each of this.#unreportedHangs)
        if (each.node === node && Object.values(details).includes(each.subject)) {
          this.#unreportedHangs.delete(each);
          this.#simulationContext.coverage.add("a hang is reported");
        }
    };
    return { ...logger, warn };
  }
}
