import { pause } from "../../../src/kernel/clock.ts";
import type { Logger } from "../../../src/kernel/logger.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { RunContext } from "./context.ts";
import { HANGING_CALLBACK_IS_REPORTED } from "./invariants.ts";
import type { CallbackName } from "./plan.ts";

/** A callback that is still running after this long must have been logged as a warning. */
export const HANG_WARNING_MS = 12_000;

interface CallbackHang {
  node: string | undefined;
  readonly callback: CallbackName;
  readonly resumes: (() => void)[];
}

/** Makes user callbacks hang, and checks that their node logs a warning about them. */
export class CallbackHangInjector {
  readonly #world: RunContext;
  readonly #hangs = new Set<CallbackHang>();
  /** Hanging callbacks that no warning has named yet. */
  readonly #unreported = new Set<{ readonly node: string; readonly subject: string }>();

  constructor(world: RunContext) {
    this.#world = world;
  }

  /** Makes this callback hang on the next node that runs it, until the returned function is called. */
  begin(callback: CallbackName): () => void {
    const hang: CallbackHang = { node: undefined, callback, resumes: [] };
    this.#hangs.add(hang);
    return () => {
      this.#hangs.delete(hang);
      for (const resume of hang.resumes) resume();
    };
  }

  /** Returns a promise for the callback to await if it should hang. @param subject the object key or singleton name */
  maybeHang(member: NodeInstance, callback: CallbackName, subject: string): Promise<void> | undefined {
    const hang = [...this.#hangs].find(
      (one) => (one.node ?? member.name) === member.name && one.callback === callback,
    );
    if (hang === undefined) return undefined;
    hang.node = member.name;
    this.#world.recordEvent(member.name, `hangs in ${callback} of ${subject}`);
    this.#world.coverage.add(`${callback} hangs`);
    const unreported = { node: member.name, subject };
    this.#unreported.add(unreported);
    // Wait on the node's own clock, with a second timer after it, so that a node that was paused can catch up.
    void pause(member.clock, HANG_WARNING_MS)
      .then(() => pause(member.clock, 2_000))
      .then(() => {
        if (member.state === "running" && this.#unreported.has(unreported))
          this.#world.fail(HANGING_CALLBACK_IS_REPORTED, `${callback} of ${subject} on ${member.name}`);
      });
    return new Promise<void>((resolve) => hang.resumes.push(resolve)).then(() => {
      this.#unreported.delete(unreported);
      return pause(member.clock, 0);
    });
  }

  loggerOf(node: string): Logger {
    const logger = this.#world.nodes.loggerOf(node);
    const warn: Logger["warn"] = (details, message) => {
      logger.warn(details, message);
      for (const each of this.#unreported)
        if (each.node === node && Object.values(details).includes(each.subject)) {
          this.#unreported.delete(each);
          this.#world.coverage.add("a hang is reported");
        }
    };
    return { ...logger, warn };
  }
}
