import {
  AlreadyTrackedError,
  LimitExceededError,
  NotTrackedError,
} from "../../../../src/kernel/errors/errors.ts";
import type { Pid } from "../../../../src/kernel/ids.ts";
import type { Process } from "../../../../src/runtime/types.ts";
import { findFirstMapDifference } from "../../checking/map-difference.ts";
import type { PlannedOperation } from "../../plans/plan.ts";
import { PRESENCE_TOPIC_WITHOUT_WATCHERS } from "../plans/generate-edge-cases.ts";
import type { SimulationRecorder } from "../simulation-recorder.ts";
import type { TestApp } from "../test-app.ts";
import type { TestAppRunner } from "../test-app-runner.ts";
import { presencesFromGroupMembers, toPresenceEntries } from "../watches/watch-event-replayer.ts";

type PresenceOperation = Extract<PlannedOperation, { kind: "present" }>;

/** The presence that a process last tracked under a key. */
interface TrackedPresence {
  readonly meta: number;
  readonly presenceVersionId: string;
}

/** Runs presence operations, and checks that each process's presences match what it last tracked. */
export class PresenceChecker {
  readonly #runRecorder: SimulationRecorder;
  readonly #testApps: TestAppRunner;
  /** The expected presences, by process, topic and key. */
  readonly #trackedPresences = new Map<Pid, Map<string, Map<string, TrackedPresence>>>();

  constructor(record: SimulationRecorder, programs: TestAppRunner) {
    this.#runRecorder = record;
    this.#testApps = programs;
  }

  run(program: TestApp, operation: PresenceOperation): void {
    const process = program.processes[operation.process];
    if (process === undefined || process.signal.aborted) return;
    const tracked =
      this.#trackedPresences.get(process.pid) ?? new Map<string, Map<string, TrackedPresence>>();
    this.#trackedPresences.set(process.pid, tracked);
    this.#applyOperation(program, process, operation, tracked);
    this.#runRecorder.recordCoverage(`presence: ${operation.how}`);
    const current = [...tracked].flatMap(([topic, keys]) =>
      Array.from(keys, ([key, { meta, presenceVersionId: ref }]) => ({ topic, key, meta, ref })),
    );
    this.#testApps.presenceHistory.recordPresences(program, process, current);
    // No groups back these presences. `PresenceReaderChecker` compares them with the history.
    if (this.#runRecorder.plan.routing === "bus") return;
    for (const topic of new Set([operation.topic, ...tracked.keys()]))
      this.#checkPresencesMatch(program, process, topic, tracked.get(topic) ?? new Map());
    for (const each of this.#testApps.runningApps) this.#checkUnwatchedTopicPresences(each);
  }

  /** Tracks more presences at once than fit in one message. */
  spawnThrong(
    program: TestApp,
    { bytes, forMs, processes, topic }: Extract<PlannedOperation, { kind: "throng" }>,
  ): void {
    const throng = Array.from({ length: processes }, () => program.node.spawn());
    for (const process of throng) this.#testApps.trackProcessUntilExit(program, process);
    if (forMs > 0)
      program.simulatedNode.clock.after(forMs, () => {
        for (const process of throng.filter(({ signal }) => !signal.aborted)) {
          this.#testApps.exitReasonChecker.recordExpectedReason(process.pid, { kind: "normal" });
          process.exit();
        }
      });
    try {
      for (const [meta, process] of throng.entries()) {
        const { phx_ref: ref } = program.presence.track(process, topic, "guest", {
          meta,
          padding: "p".repeat(bytes),
        });
        this.#testApps.presenceHistory.recordPresences(program, process, [
          { topic, key: "guest", meta, ref },
        ]);
      }
      if (processes > 1) this.#runRecorder.recordCoverage("many presences join at once");
    } catch (error) {
      // Small frames lower the limit of metadata.
      if (!(error instanceof LimitExceededError)) throw error;
    }
  }

  #applyOperation(
    { presence }: TestApp,
    process: Process,
    operation: PresenceOperation,
    tracked: Map<string, Map<string, TrackedPresence>>,
  ): void {
    const { how, key, meta, topic } = operation;
    const keys = tracked.get(topic) ?? new Map<string, TrackedPresence>();
    const before = keys.get(key);
    switch (how) {
      case "untrack":
        presence.untrack(process, topic, key);
        keys.delete(key);
        return;
      case "untrackTopic":
        presence.untrack(process, topic);
        keys.clear();
        return;
      case "untrackAll":
        presence.untrack(process);
        for (const each of tracked.values()) each.clear();
        return;
    }
    tracked.set(topic, keys);
    const change = (old: object): object => {
      if ((old as Partial<TrackedPresence>).meta !== before?.meta)
        this.#reportPresenceMismatch(operation, process, "another one is changed");
      return { meta };
    };
    try {
      const result =
        how === "track"
          ? presence.track(process, topic, key, { meta })
          : presence.update(process, topic, key, meta % 2 === 0 ? { meta } : change);
      if ((how === "track") !== (before === undefined))
        this.#reportPresenceMismatch(operation, process, "is done");
      if (result.phx_ref === before?.presenceVersionId || result.phx_ref_prev !== before?.presenceVersionId)
        this.#reportPresenceMismatch(
          operation,
          process,
          `${result.phx_ref} after ${result.phx_ref_prev}, expected ${before?.presenceVersionId}`,
        );
      keys.set(key, { meta, presenceVersionId: result.phx_ref });
    } catch (error) {
      const isExpectedError =
        before === undefined ? error instanceof NotTrackedError : error instanceof AlreadyTrackedError;
      if (!isExpectedError || (how === "track") === (before === undefined))
        this.#reportPresenceMismatch(operation, process, String(error));
    }
  }

  /** Compares a process's expected presences with its entry in the group that backs the topic. */
  #checkPresencesMatch(
    { node }: TestApp,
    { pid }: Process,
    topic: string,
    tracked: ReadonlyMap<string, TrackedPresence>,
  ): void {
    const group = `presence:default:${topic}`;
    if (!node.groups.groupsOf(pid).includes(group))
      this.#testApps.deliveryChecker.recordGroupLeave(group, pid);
    const expected = [...tracked].map(([key, { meta, presenceVersionId }]): [string, string] => [
      presenceVersionId,
      `${key} ${meta}`,
    ]);
    const found = presencesFromGroupMembers(node, topic, pid).map(([, entry]): [string, string] => {
      const [, key, ...json] = entry.split(" ");
      const { meta, phx_ref } = JSON.parse(json.join(" ")) as {
        readonly meta: number;
        readonly phx_ref: string;
      };
      return [phx_ref, `${key} ${meta}`];
    });
    const differing = findFirstMapDifference(new Map(expected), new Map(found));
    if (differing !== undefined)
      this.#runRecorder.reportViolation(
        "a presence shows its latest update",
        `${topic}, ${pid}: ${differing.rightValue}, expected ${differing.leftValue}`,
      );
  }

  /** Checks `list()` for an unwatched topic. Its table is built on demand and cached, so it could become stale. */
  #checkUnwatchedTopicPresences({ simulatedNode, node, presence }: TestApp): void {
    if (simulatedNode.state !== "running") return;
    const truth = new Map(presencesFromGroupMembers(node, PRESENCE_TOPIC_WITHOUT_WATCHERS));
    const listed = new Map(
      toPresenceEntries(PRESENCE_TOPIC_WITHOUT_WATCHERS, presence.list(PRESENCE_TOPIC_WITHOUT_WATCHERS)),
    );
    const differing = findFirstMapDifference(truth, listed);
    if (truth.size > 1) this.#runRecorder.recordCoverage("an unwatched topic is listed");
    if (differing !== undefined)
      this.#runRecorder.reportViolation(
        "the presence list matches the group's members",
        `${differing.key} on ${simulatedNode.name}: ${differing.rightValue}, expected ${differing.leftValue}`,
      );
  }

  #reportPresenceMismatch({ how, key, topic }: PresenceOperation, { pid }: Process, what: string): void {
    this.#runRecorder.reportViolation(
      "a presence shows its latest update",
      `${how} ${topic} ${key} of ${pid}: ${what}`,
    );
  }
}
