import type { Operation } from "../plan.ts";
import type { ExitReasonChecker } from "./exit-reasons.ts";
import { ListenerCountingSignal } from "./listener-counting-signal.ts";
import type { SimulatedProgram } from "./simulated-program.ts";
import type { SimulationRecord } from "./simulation-record.ts";
import { RegistryViewFromWatchEvents } from "./watched-state-mirror.ts";

/**
 * Adds extra watchers to a node, and checks that their events match the tables and that closing them does not affect
 * other watchers. Some read slowly, fall behind and resync.
 */
export class MultipleWatchersChecker {
  readonly #simulationRecord: SimulationRecord;
  readonly #exitReasons: ExitReasonChecker;
  readonly #permanentWatchers: {
    readonly program: SimulatedProgram;
    readonly views: RegistryViewFromWatchEvents;
  }[] = [];

  constructor(record: SimulationRecord, exitReasons: ExitReasonChecker) {
    this.#simulationRecord = record;
    this.#exitReasons = exitReasons;
  }

  openWatcher(
    program: SimulatedProgram,
    { by, forMs, one, paceMs }: Extract<Operation, { kind: "look" }>,
  ): void {
    const { member } = program;
    const cancellation = new ListenerCountingSignal();
    const views = new RegistryViewFromWatchEvents(this.#simulationRecord, member, program, {
      ...{ exitReasons: this.#exitReasons, watchesOne: one, readDelayMs: paceMs },
      signal: cancellation.signal,
    });
    if (forMs === 0) {
      this.#permanentWatchers.push({ program, views });
      return;
    }
    const end = (isRepeat = false): void => {
      if (member.state !== "running") return;
      // Frames that a pause held back may arrive in this same turn. Their events are then queued, and not read yet.
      if (paceMs === 0 && !isRepeat && views.differenceFromNodeState(program) !== undefined) {
        member.clock.after(1, () => member.clock.endOfTurn(() => end(true)));
        return;
      }
      if (paceMs === 0) views.compareWithNodeState(program);
      // Close one watch directly first. The signal must still abort the others.
      if (by === "signal") views.closeWatches(1);
      if (by === "signal") member.clock.after(1, () => cancellation.abort());
      else this.#closeAndCheckAbortListenersRemoved(program, views, cancellation);
      this.#simulationRecord.recordCoverage(`a temporary watch is closed by ${by}`);
    };
    // After a pause, all overdue timers fire before any promise runs: the watcher has not yet read what earlier ones changed.
    member.clock.after(forMs, () => member.clock.endOfTurn(() => end()));
  }

  /** Closes the watches, and checks that they remove their listeners from the signal, which may be long-lived. */
  #closeAndCheckAbortListenersRemoved(
    { member }: SimulatedProgram,
    views: RegistryViewFromWatchEvents,
    cancellation: ListenerCountingSignal,
  ): void {
    views.closeWatches();
    member.clock.after(1, () => {
      if (member.state === "running" && cancellation.listenerCount > 0)
        this.#simulationRecord.fail("abort listeners are removed after use", `a watch on ${member.name}`);
    });
  }

  checkAtEndOfRun(programs: readonly SimulatedProgram[]): void {
    const open = new Map(
      programs.map((program) => [program, program.views.watchCount + program.filteredWatches.openWatchCount]),
    );
    for (const { program, views } of this.#permanentWatchers) {
      if (program.member.state !== "running") continue;
      if (!views.mayHaveUnreadEvents) views.compareWithNodeState(program);
      open.set(program, (open.get(program) ?? 0) + views.watchCount);
    }
    for (const [{ node }, count] of open) {
      const { watches } = node.stats();
      if (watches !== count)
        this.#simulationRecord.fail("watches are counted", `${watches} on ${node.id}, of ${count}`);
    }
  }
}
