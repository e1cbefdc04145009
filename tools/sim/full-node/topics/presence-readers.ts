import { partsOf } from "../../../../src/api/running-node.ts";
import type { BusRouter } from "../../../../src/features/pubsub/bus/router.ts";
import type { PresenceEvent, Presences } from "../../../../src/features/pubsub/presence.ts";
import { NotLoadedError } from "../../../../src/kernel/errors/errors.ts";
import type { WatchIterator } from "../../../../src/runtime/types.ts";
import type { PlannedOperation } from "../../plans/plan.ts";
import { PUBSUB_TOPICS } from "../plans/generate.ts";
import { PRESENCE_TOPICS } from "../plans/generate-topics.ts";
import type { SimulationRecorder } from "../simulation-recorder.ts";
import type { TestApp } from "../test-app.ts";
import type { TestAppRunner } from "../test-app-runner.ts";
import type { Horizon, PresenceHistory } from "./presence-history.ts";

type OperationOfKind<K extends PlannedOperation["kind"]> = Extract<PlannedOperation, { kind: K }>;

/** How often all topics are listed on all nodes. */
const SAMPLE_EVERY_MS = 450;

const INVARIANT_PRESENCES_CONVERGE = "presences converge in time";
const INVARIANT_LOADS_ARE_COMPLETE = "a loaded topic has the presences of all reachable nodes";
const INVARIANT_ONLY_HELD_TOPICS_ARE_LISTED = "exactly the held topics can be listed";

/** A pending fetch or an open watch. */
interface Reader {
  readonly program: TestApp;
  readonly topic: string;
  readonly fromMs: number;
  /** True if the node had nothing of the topic before, so that nothing stale can be left. */
  readonly isFirst: boolean;
  watch?: WatchIterator<PresenceEvent>;
  /** The refs that the events of a watch add up to. Undefined until its first event. */
  refs?: Set<string>;
}

/** Fetches, watches and lists topics, and checks the results against the history. Only plans with a `routing` use it. */
export class PresenceReaderChecker {
  readonly #record: SimulationRecorder;
  readonly #programs: TestAppRunner;
  readonly #history: PresenceHistory;
  readonly #readers = new Set<Reader>();
  /** The topics that each node has held, and those among them that it was then seen to have dropped. */
  readonly #states = new Map<string, "held" | "dropped">();
  #cancelSample = (): void => {};

  constructor(record: SimulationRecorder, programs: TestAppRunner) {
    this.#record = record;
    this.#programs = programs;
    this.#history = programs.presenceHistory;
    if (record.plan.routing !== undefined) this.#sample();
  }

  fetch(program: TestApp, { topic }: OperationOfKind<"fetch">): void {
    const reader = this.#addReader(program, topic);
    const fetched = program.presence.fetch(topic).finally(() => this.#readers.delete(reader));
    this.#programs.promiseTracker.trackPromise(program.simulatedNode, `fetch ${topic}`, fetched, {
      result: (view) => this.#checkLoaded(reader, view, "fetch"),
    });
  }

  watch(program: TestApp, { forMs, topic }: OperationOfKind<"watchTopic">): void {
    const reader = this.#addReader(program, topic);
    const watch = program.presence.watch(topic);
    reader.watch = watch;
    const read = async (): Promise<void> => {
      for await (const event of watch) this.#applyEvent(reader, event);
    };
    this.#record.recordTraceEvent(program.simulatedNode.name, `watches ${topic}`, "input");
    read().catch((error: unknown) =>
      this.#record.reportViolation("no method throws unexpectedly", String(error)),
    );
    if (forMs > 0) program.simulatedNode.clock.after(forMs, () => this.#close(reader));
  }

  /** Call it just before `settled()`. Returns the check for the moment when that resolves. */
  expectSettled(program: TestApp): () => void {
    const history = this.#history;
    const atMs = this.#record.cluster.nowMs;
    const check = (viewer: TestApp, topic: string, heldByMs: number, horizon: Horizon): void => {
      const view = listIfLoaded(viewer, topic);
      if (view !== undefined && (history.trackedSinceMs(viewer, topic) ?? Number.NaN) <= heldByMs)
        history.checkView("after settled(), presences have been exchanged", viewer, topic, view, horizon);
    };
    return () => {
      if (this.#record.plan.routing !== "bus" || program.simulatedNode.state !== "running") return;
      const horizon = (peer: TestApp) => (history.isInSyncSince(program, peer, atMs) ? atMs : undefined);
      for (const topic of PRESENCE_TOPICS) {
        check(program, topic, atMs, horizon);
        for (const peer of this.#programs.runningApps)
          if (peer !== program && horizon(peer) !== undefined)
            check(peer, topic, atMs - history.lagMs, (owner) => (owner === program ? atMs : undefined));
      }
    };
  }

  /** Checks all topics once more, and closes the remaining watches. */
  checkAtEndOfRun(): void {
    this.#cancelSample();
    if (this.#record.plan.routing !== undefined) this.#checkAllTopics();
    for (const reader of this.#readers) {
      const { program, refs, topic } = reader;
      if (refs === undefined && program.simulatedNode.state === "running")
        this.#record.reportViolation(
          "a watch starts with a snapshot",
          `${topic} on ${program.node.id}: no event`,
        );
      this.#close(reader);
    }
  }

  #sample(): void {
    this.#checkAllTopics();
    this.#cancelSample = this.#record.cluster.clock.after(SAMPLE_EVERY_MS, () => this.#sample());
  }

  #checkAllTopics(): void {
    for (const program of this.#programs.runningApps) {
      const { clock, state } = program.simulatedNode;
      if (state === "running" && !clock.isPaused)
        for (const topic of PRESENCE_TOPICS) this.#checkTopic(program, topic);
    }
  }

  #checkTopic(program: TestApp, topic: string): void {
    const record = this.#record;
    const view = listIfLoaded(program, topic);
    const readers = this.#readersOf(program, topic);
    const watches = readers.filter(({ refs }) => refs !== undefined);
    const isAlwaysHeld =
      record.plan.routing !== "bus" || program.stateFromWatchEvents.loadedTopics.has(topic);
    const heldSinceMs = Math.min(
      isAlwaysHeld ? program.simulatedNode.startedAtMs : Number.POSITIVE_INFINITY,
      this.#history.trackedSinceMs(program, topic) ?? Number.POSITIVE_INFINITY,
      ...watches.map(({ fromMs }) => fromMs),
    );
    const where = `${topic} on ${program.node.id}`;
    const isHeld = Number.isFinite(heldSinceMs);
    const mayBeHeld = isHeld || readers.length > 0 || PUBSUB_TOPICS.some((each) => each === topic);
    if (view === undefined ? isHeld : !mayBeHeld)
      record.reportViolation(
        INVARIANT_ONLY_HELD_TOPICS_ARE_LISTED,
        `${where}: ${isHeld ? "throws" : "is listed"}`,
      );
    if (isHeld && this.#states.get(where) === "dropped")
      record.recordCoverage("a dropped topic is held again");
    if (isHeld || this.#states.has(where)) this.#states.set(where, isHeld ? "held" : "dropped");
    if (view === undefined) return;
    const listed = refsOf(view).sort().join();
    for (const { refs = [] } of watches)
      if ([...refs].sort().join() !== listed)
        record.reportViolation(
          "watch events add up to the node's tables",
          `${where}: ${[...refs]}, not ${listed}`,
        );
    const sinceMs = record.cluster.nowMs - this.#history.lagMs;
    this.#history.checkView(INVARIANT_PRESENCES_CONVERGE, program, topic, view, (owner) =>
      heldSinceMs < sinceMs && this.#history.isInSyncSince(program, owner, sinceMs) ? sinceMs : undefined,
    );
  }

  #checkLoaded({ fromMs, isFirst, program, topic }: Reader, view: Presences, how: string): void {
    if (program.simulatedNode.state !== "running") return;
    const history = this.#history;
    const { nowMs } = this.#record.cluster;
    // A node is asked only once it is known to route topics over the bus, which takes one exchange.
    const sinceMs = fromMs - history.lagMs;
    if (isFirst && refsOf(view).length > 0) this.#record.recordCoverage(`a ${how} loads a topic`);
    history.checkView(INVARIANT_LOADS_ARE_COMPLETE, program, topic, view, (owner) => {
      const isAsked =
        isFirst &&
        history.isUpSince(program, owner, sinceMs) &&
        !history.faultsBetween(program, owner).mayBreakLoad(fromMs, nowMs);
      if (isAsked) return fromMs;
      return history.isInSyncSince(program, owner, sinceMs) ? sinceMs : undefined;
    });
  }

  #applyEvent(reader: Reader, event: PresenceEvent): void {
    const record = this.#record;
    const { program, refs, topic } = reader;
    const where = `${topic} on ${program.node.id}`;
    record.recordTraceEvent(program.simulatedNode.name, `sees ${event.kind} of ${topic}`);
    if ((refs === undefined) !== (event.kind === "state"))
      record.reportViolation("a watch starts with a snapshot", `${where}: ${event.kind}`);
    if (event.kind !== "diff") {
      reader.refs = new Set(refsOf(event.presences));
      if (event.kind === "state") this.#checkLoaded(reader, event.presences, "watch");
      return;
    }
    for (const ref of refsOf(event.joins)) {
      if (refs?.has(ref))
        record.reportViolation("an existing presence does not join again", `${ref} in ${where}`);
      refs?.add(ref);
    }
    for (const ref of refsOf(event.leaves))
      if (!refs?.delete(ref))
        record.reportViolation("only an existing presence leaves", `${ref} in ${where}`);
  }

  #addReader(program: TestApp, topic: string): Reader {
    // While the bus is away, a node keeps a released topic until it can announce that. No public method shows this.
    const router = partsOf(program.node).topicTraffic as BusRouter | undefined;
    const isFirst =
      router !== undefined && router.presence.replica.peek(`presence:default:${topic}`) === undefined;
    const reader = { program, topic, fromMs: this.#record.cluster.nowMs, isFirst };
    this.#readers.add(reader);
    return reader;
  }

  #readersOf(program: TestApp, topic: string): Reader[] {
    return [...this.#readers].filter((reader) => reader.program === program && reader.topic === topic);
  }

  #close(reader: Reader): void {
    this.#readers.delete(reader);
    if (reader.program.simulatedNode.state !== "gone") void reader.watch?.return();
  }
}

/** Undefined if the node does not hold the topic, or is still loading it. */
function listIfLoaded({ presence }: TestApp, topic: string): Presences | undefined {
  try {
    return presence.list(topic);
  } catch (error) {
    if (error instanceof NotLoadedError) return undefined;
    throw error;
  }
}

function refsOf(view: Presences): string[] {
  return Object.values(view).flatMap(({ metas }) => metas.map(({ phx_ref }) => phx_ref));
}
