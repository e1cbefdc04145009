import { pause } from "../../../src/kernel/clock.ts";
import type { Logger } from "../../../src/kernel/logger.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { RunContext } from "./context.ts";
import type { Callback } from "./plan.ts";
import { HANG_REPORTED } from "./rules.ts";

/** By then a callback that has not ended must be in the log. */
export const REPORTED_MS = 12_000;

interface Hang {
  node: string | undefined;
  readonly callback: Callback;
  readonly resumes: (() => void)[];
}

/** Makes users' callbacks hang, and checks that their node warns about them. */
export class Hangs {
  readonly #world: RunContext;
  readonly #hangs = new Set<Hang>();
  /** Hanging callbacks that no warning has named yet. */
  readonly #unreported = new Set<{ readonly node: string; readonly subject: string }>();

  constructor(world: RunContext) {
    this.#world = world;
  }

  /** On the next node that runs such a callback, all of them hang until the returned function is called. */
  begin(callback: Callback): () => void {
    const hang: Hang = { node: undefined, callback, resumes: [] };
    this.#hangs.add(hang);
    return () => {
      this.#hangs.delete(hang);
      for (const resume of hang.resumes) resume();
    };
  }

  /** What a callback has to await first. @param subject the object's key, or the singleton's name */
  enter(member: NodeInstance, callback: Callback, subject: string): Promise<void> | undefined {
    const hang = [...this.#hangs].find(
      (one) => (one.node ?? member.name) === member.name && one.callback === callback,
    );
    if (hang === undefined) return undefined;
    hang.node = member.name;
    this.#world.see(member.name, `hangs in ${callback} of ${subject}`);
    this.#world.marks.add(`${callback} hangs`);
    const unreported = { node: member.name, subject };
    this.#unreported.add(unreported);
    // On the node's own clock, and one turn later, so that a node that was paused can catch up.
    void pause(member.clock, REPORTED_MS)
      .then(() => pause(member.clock, 2_000))
      .then(() => {
        if (member.state === "running" && this.#unreported.has(unreported))
          this.#world.fail(HANG_REPORTED, `${callback} of ${subject} on ${member.name}`);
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
          this.#world.marks.add("a hang is reported");
        }
    };
    return { ...logger, warn };
  }
}
