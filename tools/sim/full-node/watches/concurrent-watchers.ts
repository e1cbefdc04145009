import type { PlannedOperation } from "../../plans/plan.ts";
import { ListenerCountingSignal } from "../listener-counting-signal.ts";
import type { SimulationRecorder } from "../simulation-recorder.ts";
import type { TestApp } from "../test-app.ts";
import type { ExitReasonChecker } from "./exit-reasons.ts";
import { WatchEventReplayer } from "./watch-event-replayer.ts";

/**
 * Adds extra watchers to a node, and checks that their events match the tables and that closing them does not affect
 * other watchers. Some read slowly, fall behind and resync.
 */
export class ConcurrentWatchersChecker {
  readonly #runRecorder: SimulationRecorder;
  readonly #exitReasonChecker: ExitReasonChecker;
  readonly #longLivedWatchers: {
    readonly program: TestApp;
    readonly views: WatchEventReplayer;
  }[] = [];

  constructor(record: SimulationRecorder, exitReasons: ExitReasonChecker) {
    this.#runRecorder = record;
    this.#exitReasonChecker = exitReasons;
  }

  openWatcher(
    program: TestApp,
    { by, forMs, one, paceMs }: Extract<PlannedOperation, { kind: "look" }>,
  ): void {
    const { simulatedNode } = program;
    const cancellation = new ListenerCountingSignal();
    const views = new WatchEventReplayer(this.#runRecorder, simulatedNode, program, {
      ...{ exitReasonChecker: this.#exitReasonChecker, usesWatchFilter: one, delayPerEventMs: paceMs },
      signal: cancellation.signal,
    });
    if (forMs === 0) {
      this.#longLivedWatchers.push({ program, views });
      return;
    }
    const end = (isRepeat = false): void => {
      if (simulatedNode.state !== "running") return;
      // Frames that a pause held back may arrive in this same turn. Their events are then queued, and not read yet.
      if (paceMs === 0 && !isRepeat && views.diffWithNodeState(program) !== undefined) {
        simulatedNode.clock.after(1, () => simulatedNode.clock.endOfTurn(() => end(true)));
        return;
      }
      if (paceMs === 0) views.checkMatchesNodeState(program);
      // Close one watch directly first. The signal must still abort the others.
      if (by === "signal") views.closeWatches(1);
      if (by === "signal") simulatedNode.clock.after(1, () => cancellation.abort());
      else this.#closeWatchesAndCheckLeaks(program, views, cancellation);
      this.#runRecorder.recordCoverage(`a temporary watch is closed by ${by}`);
    };
    // After a pause, all overdue timers fire before any promise runs: the watcher has not yet read what earlier ones changed.
    simulatedNode.clock.after(forMs, () => simulatedNode.clock.endOfTurn(() => end()));
  }

  /** Closes the watches, and checks that they remove their listeners from the signal, which may be long-lived. */
  #closeWatchesAndCheckLeaks(
    { simulatedNode }: TestApp,
    views: WatchEventReplayer,
    cancellation: ListenerCountingSignal,
  ): void {
    views.closeWatches();
    simulatedNode.clock.after(1, () => {
      if (simulatedNode.state === "running" && cancellation.listenerCount > 0)
        this.#runRecorder.reportViolation(
          "abort listeners are removed after use",
          `a watch on ${simulatedNode.name}`,
        );
    });
  }

  checkAtEndOfRun(programs: readonly TestApp[]): void {
    const open = new Map(
      programs.map((program) => [
        program,
        program.stateFromWatchEvents.watchCount + program.filteredWatchChecker.openWatchCount,
      ]),
    );
    for (const { program, views } of this.#longLivedWatchers) {
      if (program.simulatedNode.state !== "running") continue;
      if (!views.mayHaveUnreadEvents) views.checkMatchesNodeState(program);
      open.set(program, (open.get(program) ?? 0) + views.watchCount);
    }
    for (const [{ node }, count] of open) {
      const { watches } = node.stats();
      if (watches !== count)
        this.#runRecorder.reportViolation("watches are counted", `${watches} on ${node.id}, of ${count}`);
    }
    for (const { program, views } of this.#longLivedWatchers)
      if (program.simulatedNode.state === "running" && this.#runRecorder.plan.routing === "bus")
        views.closeWatches();
  }
}
