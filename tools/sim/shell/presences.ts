import { AlreadyTrackedError, NotTrackedError } from "../../../src/kernel/errors.ts";
import type { Pid } from "../../../src/kernel/ids.ts";
import type { Process } from "../../../src/runtime/types.ts";
import { firstDifference } from "../map-difference.ts";
import type { Operation } from "../plan.ts";
import { UNWATCHED_TOPIC } from "./generate-rare-options.ts";
import type { SimulatedProgram } from "./simulated-program.ts";
import type { SimulatedApplications } from "./simulated-programs.ts";
import type { SimulationRecord } from "./simulation-record.ts";
import { presencesFromGroupMembers, toPresenceEntries } from "./watched-state-mirror.ts";

type PresenceOperation = Extract<Operation, { kind: "present" }>;

/** The presence that a process last tracked under a key. */
interface TrackedPresence {
  readonly meta: number;
  readonly ref: string;
}

/** Runs presence operations, and checks that each process's presences match what it last tracked. */
export class PresenceChecker {
  readonly #simulationRecord: SimulationRecord;
  readonly #simulatedApplications: SimulatedApplications;
  /** The expected presences, by process, topic and key. */
  readonly #trackedPresences = new Map<Pid, Map<string, Map<string, TrackedPresence>>>();

  constructor(record: SimulationRecord, programs: SimulatedApplications) {
    this.#simulationRecord = record;
    this.#simulatedApplications = programs;
  }

  run(program: SimulatedProgram, operation: PresenceOperation): void {
    const process = program.processes[operation.process];
    if (process === undefined || process.signal.aborted) return;
    const tracked =
      this.#trackedPresences.get(process.pid) ?? new Map<string, Map<string, TrackedPresence>>();
    this.#trackedPresences.set(process.pid, tracked);
    this.#applyOperation(program, process, operation, tracked);
    this.#simulationRecord.recordCoverage(`presence: ${operation.how}`);
    for (const topic of new Set([operation.topic, ...tracked.keys()]))
      this.#comparePresences(program, process, topic, tracked.get(topic) ?? new Map());
    for (const each of this.#simulatedApplications.allPrograms) this.#checkListOfUnwatchedTopic(each);
  }

  #applyOperation(
    { presence }: SimulatedProgram,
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
        this.#reportPresenceViolation(operation, process, "another one is changed");
      return { meta };
    };
    try {
      const result =
        how === "track"
          ? presence.track(process, topic, key, { meta })
          : presence.update(process, topic, key, meta % 2 === 0 ? { meta } : change);
      if ((how === "track") !== (before === undefined))
        this.#reportPresenceViolation(operation, process, "is done");
      if (result.phx_ref === before?.ref || result.phx_ref_prev !== before?.ref)
        this.#reportPresenceViolation(
          operation,
          process,
          `${result.phx_ref} after ${result.phx_ref_prev}, expected ${before?.ref}`,
        );
      keys.set(key, { meta, ref: result.phx_ref });
    } catch (error) {
      const isExpectedError =
        before === undefined ? error instanceof NotTrackedError : error instanceof AlreadyTrackedError;
      if (!isExpectedError || (how === "track") === (before === undefined))
        this.#reportPresenceViolation(operation, process, String(error));
    }
  }

  /** Compares a process's expected presences with its entry in the group that backs the topic. */
  #comparePresences(
    { node }: SimulatedProgram,
    { pid }: Process,
    topic: string,
    tracked: ReadonlyMap<string, TrackedPresence>,
  ): void {
    const group = `presence:default:${topic}`;
    if (!node.groups.groupsOf(pid).includes(group))
      this.#simulatedApplications.deliveryChecker.recordGroupLeave(group, pid);
    const expected = [...tracked].map(([key, { meta, ref }]): [string, string] => [ref, `${key} ${meta}`]);
    const found = presencesFromGroupMembers(node, topic, pid).map(([, entry]): [string, string] => {
      const [, key, ...json] = entry.split(" ");
      const { meta, phx_ref } = JSON.parse(json.join(" ")) as {
        readonly meta: number;
        readonly phx_ref: string;
      };
      return [phx_ref, `${key} ${meta}`];
    });
    const differing = firstDifference(new Map(expected), new Map(found));
    if (differing !== undefined)
      this.#simulationRecord.fail(
        "a presence shows its latest update",
        `${topic}, ${pid}: ${differing.right}, expected ${differing.left}`,
      );
  }

  /** Checks `list()` for an unwatched topic. Its table is built on demand and cached, so it could become stale. */
  #checkListOfUnwatchedTopic({ member, node, presence }: SimulatedProgram): void {
    if (member.state !== "running") return;
    const truth = new Map(presencesFromGroupMembers(node, UNWATCHED_TOPIC));
    const listed = new Map(toPresenceEntries(UNWATCHED_TOPIC, presence.list(UNWATCHED_TOPIC)));
    const differing = firstDifference(truth, listed);
    if (truth.size > 1) this.#simulationRecord.recordCoverage("an unwatched topic is listed");
    if (differing !== undefined)
      this.#simulationRecord.fail(
        "the presence list matches the group's members",
        `${differing.key} on ${member.name}: ${differing.right}, expected ${differing.left}`,
      );
  }

  #reportPresenceViolation({ how, key, topic }: PresenceOperation, { pid }: Process, what: string): void {
    this.#simulationRecord.fail(
      "a presence shows its latest update",
      `${how} ${topic} ${key} of ${pid}: ${what}`,
    );
  }
}
