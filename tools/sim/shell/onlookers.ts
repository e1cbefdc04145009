import type { Operation } from "../plan.ts";
import { CountedSignal } from "./counted-signal.ts";
import type { Ends } from "./ends.ts";
import type { Program } from "./program.ts";
import type { RunRecord } from "./record.ts";
import { Views } from "./views.ts";

/**
 * Adds extra watchers to a node, and checks that their events match the tables and that closing them does not affect
 * other watchers. Some read slowly, fall behind and resync.
 */
export class Onlookers {
  readonly #record: RunRecord;
  readonly #ends: Ends;
  readonly #staying: { readonly program: Program; readonly views: Views }[] = [];

  constructor(record: RunRecord, ends: Ends) {
    this.#record = record;
    this.#ends = ends;
  }

  begin(program: Program, { by, forMs, one, paceMs }: Extract<Operation, { kind: "look" }>): void {
    const { member } = program;
    const ending = new CountedSignal();
    const views = new Views(this.#record, member, program, {
      ...{ ends: this.#ends, watchesOne: one, paceMs },
      signal: ending.signal,
    });
    if (forMs === 0) {
      this.#staying.push({ program, views });
      return;
    }
    const end = (): void => {
      if (member.state !== "running") return;
      if (paceMs === 0) views.compare(program);
      // Close one watch directly first. The signal must still abort the others.
      if (by === "signal") views.end(1);
      if (by === "signal") member.clock.after(1, () => ending.abort());
      else this.#endByHand(program, views, ending);
      this.#record.mark(`looks on for a while, until ${by}`);
    };
    // After a pause, all overdue timers fire before any promise runs: the watcher has not yet read what earlier ones changed.
    member.clock.after(forMs, () => member.clock.endOfTurn(end));
  }

  /** Closes the watches, and checks that they remove their listeners from the signal, which may be long-lived. */
  #endByHand({ member }: Program, views: Views, ending: CountedSignal): void {
    views.end();
    member.clock.after(1, () => {
      if (member.state === "running" && ending.listeners > 0)
        this.#record.fail("who has ended lets go of its signal", `a watch on ${member.name}`);
    });
  }

  atRest(programs: readonly Program[]): void {
    const open = new Map(programs.map((program) => [program, program.views.size + program.hearsay.size]));
    for (const { program, views } of this.#staying) {
      if (program.member.state !== "running") continue;
      if (!views.isReading) views.compare(program);
      open.set(program, (open.get(program) ?? 0) + views.size);
    }
    for (const [{ node }, count] of open) {
      const { watches } = node.stats();
      if (watches !== count)
        this.#record.fail("watches are counted", `${watches} on ${node.id}, of ${count}`);
    }
  }
}
