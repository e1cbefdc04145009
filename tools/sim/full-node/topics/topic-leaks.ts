import { channel } from "node:diagnostics_channel";
import { partsOf } from "../../../../src/api/running-node.ts";
import type { BusRouter } from "../../../../src/features/pubsub/bus/router.ts";
import type { GaugeEvent, GaugeReader } from "../../../../src/kernel/telemetry/gauges.ts";
import { PRESENCE_TOPICS } from "../plans/generate-topics.ts";
import type { SimulationRecorder } from "../simulation-recorder.ts";
import type { TestApp } from "../test-app.ts";
import type { TestAppRunner } from "../test-app-runner.ts";

/** Kept for all runs, because Node.js holds a channel without subscribers only weakly. */
const GAUGES = channel("rollcall:gauges");

/** A node repeats for 5 s that it has left a topic. */
const RELEASE_MS = 6_500;
const QUIET_MS = 1_500;

/** A node always subscribes to its own subject, and to the one of all nodes. */
const PERMANENT_SUBJECTS = 2;

const INVARIANT_NOTHING_IS_KEPT = "a node without users keeps nothing of topics";

/** Ends all subscriptions, presences and watches of topics, and checks that the nodes then store and receive nothing for them. */
export class TopicLeakChecker implements Disposable {
  readonly #record: SimulationRecorder;
  readonly #gaugesByOwner = new Map<object, GaugeReader[]>();

  /** Create it before the first node starts. */
  constructor(record: SimulationRecorder) {
    this.#record = record;
    GAUGES.subscribe(this.#onGaugeEvent);
  }

  [Symbol.dispose](): void {
    GAUGES.unsubscribe(this.#onGaugeEvent);
  }

  async checkAtEndOfRun(programs: TestAppRunner): Promise<void> {
    const record = this.#record;
    const apps = programs.runningApps;
    for (const program of apps) this.#checkTableBytes(program);
    programs.pubSubChecker.unsubscribeAll();
    for (const { presence, processes, processesNotReplacedOnExit, stateFromWatchEvents } of apps) {
      for (const process of [...processes, ...processesNotReplacedOnExit]) presence.untrack(process);
      stateFromWatchEvents.closeWatches();
    }
    await record.cluster.runFor(RELEASE_MS + record.maxNetworkDelayMs);
    for (const program of apps) {
      this.#checkTableBytes(program);
      const { interest, presence, sender } = partsOf(program.node).topicTraffic as BusRouter;
      const subjects = interest.accepted - PERMANENT_SUBJECTS;
      if (!presence.replica.isEmpty)
        record.reportViolation(INVARIANT_NOTHING_IS_KEPT, `presences on ${program.node.id}`);
      if (sender.smallBytes !== 0)
        record.reportViolation(
          "the reserve for small messages is counted",
          `${sender.smallBytes} bytes on ${program.node.id}`,
        );
      if (subjects !== 0)
        record.reportViolation(INVARIANT_NOTHING_IS_KEPT, `${subjects} subjects on ${program.node.id}`);
    }
    await this.#checkNothingIsReceived(apps);
  }

  async #checkNothingIsReceived([first]: readonly TestApp[]): Promise<void> {
    if (first === undefined) return;
    const record = this.#record;
    const before = record.topicFrames;
    const process = first.node.spawn();
    for (const topic of PRESENCE_TOPICS) {
      first.pubSub.broadcast(topic, "to no subscriber");
      first.presence.track(process, topic, "alone");
    }
    await record.cluster.runFor(QUIET_MS + record.maxNetworkDelayMs);
    if (record.topicFrames > before)
      record.reportViolation(
        "a node without users receives nothing of topics",
        `${record.topicFrames - before} frames`,
      );
  }

  /** Compares the node's running total with a recount of what it holds. */
  #checkTableBytes({ node }: TestApp): void {
    let held = 0;
    const holds = ({ tableBytes = 0 }: Readonly<Record<string, number>>): void => {
      held += tableBytes;
    };
    for (const read of this.#gaugesByOwner.get(partsOf(node).core) ?? [])
      read({ holds, counts: () => {}, releases: () => {} });
    const { tableBytes } = node.stats();
    if (tableBytes !== held)
      this.#record.reportViolation(
        "the memory of tables is counted",
        `${tableBytes} bytes on ${node.id}, of ${held}`,
      );
  }

  readonly #onGaugeEvent = (message: unknown): void => {
    const event = message as GaugeEvent;
    if (event.kind === "part")
      this.#gaugesByOwner.set(event.owner, [...(this.#gaugesByOwner.get(event.owner) ?? []), event.read]);
  };
}
