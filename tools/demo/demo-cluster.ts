import { type Clock, pause } from "../../src/kernel/time/clock.ts";
import { NodeProcess, type TimestampedEvent } from "./node-process.ts";
import type { DemoPrinter } from "./printer.ts";
import type { NodeStartupConfig, ObservedClusterState, ObservedEvent } from "./protocol.ts";

/** How often the nodes are polled while the demo waits for a condition. */
const POLL_INTERVAL_MS = 25;

const STOP_TIMEOUT_MS = 5_000;

/** A demo step failed. The failure has already been printed. */
export class DemoStepError extends Error {}

/** Each node's view of the cluster, by node name. */
export type ClusterStateByNode = ReadonlyMap<string, ObservedClusterState>;

/** The demo's node processes, with methods to verify what they observe. */
export class DemoCluster {
  readonly printer: DemoPrinter;
  readonly #clock: Clock;
  readonly #nodeProcesses = new Map<string, NodeProcess>();

  constructor(printer: DemoPrinter, clock: Clock) {
    this.printer = printer;
    this.#clock = clock;
  }

  get runningNodes(): readonly NodeProcess[] {
    return [...this.#nodeProcesses.values()].filter((child) => child.isAlive);
  }

  now(): number {
    return this.#clock.now().wallMs;
  }

  async startNode(setup: NodeStartupConfig): Promise<NodeProcess> {
    const child = new NodeProcess(setup, this.#clock);
    this.#nodeProcesses.set(setup.name, child);
    await child.ready;
    return child;
  }

  getNodeByName(name: string): NodeProcess {
    const child = this.#nodeProcesses.get(name);
    if (child === undefined) throw new Error(`there is no node ${name}`);
    return child;
  }

  /** Returns the events of one kind that live nodes observed since `sinceMs`, oldest first. */
  getObservedEventsOfKind<K extends ObservedEvent["kind"]>(
    kind: K,
    sinceMs = 0,
  ): readonly EventSeenByNode<K>[] {
    return this.runningNodes
      .flatMap((child) =>
        child.observedClusterEvents.map((observed) => ({ nodeName: child.name, ...observed })),
      )
      .filter(
        (observed): observed is EventSeenByNode<K> =>
          observed.event.kind === kind && observed.atMs >= sinceMs,
      )
      .sort((left, right) => left.atMs - right.atMs);
  }

  /**
   * Polls the nodes until a claim holds, and then prints it as passed.
   *
   * @param findUnmet returns the unmet expectations as text, given each live node's current view
   * @param printEvidence prints the observed events, just before the claim is printed
   * @throws StepFailed if an expectation is still unmet after `withinMs`
   */
  async waitUntilCheckPasses(
    claim: string,
    withinMs: number,
    findUnmet: (views: ClusterStateByNode) => readonly string[],
    printEvidence: () => void = () => {},
  ): Promise<void> {
    const deadlineMs = this.#clock.now().monotonicMs + withinMs;
    for (;;) {
      const unmet = findUnmet(await this.#fetchStateFromAllNodes());
      if (unmet.length === 0) {
        printEvidence();
        this.printer.printPassedCheck(claim);
        return;
      }
      if (this.#clock.now().monotonicMs > deadlineMs) {
        this.printer.printFailedCheck(claim, unmet);
        throw new DemoStepError(claim);
      }
      await this.sleep(POLL_INTERVAL_MS);
    }
  }

  sleep(delayMs: number): Promise<void> {
    return pause(this.#clock, delayMs);
  }

  async waitForAllNodesToExit(): Promise<void> {
    await Promise.all(this.runningNodes.map((child) => child.exited));
  }

  async stop(): Promise<void> {
    await Promise.all(this.runningNodes.map((child) => child.stop(STOP_TIMEOUT_MS)));
  }

  /** Prints the nodes' latest warnings and errors, which may explain why a step failed. */
  printNodeLogs(): void {
    for (const { name, recentLogLines } of this.#nodeProcesses.values()) {
      for (const line of recentLogLines) this.printer.printPlainText(`  ${name}: ${line}`);
    }
  }

  async #fetchStateFromAllNodes(): Promise<ClusterStateByNode> {
    const views = await Promise.all(
      this.runningNodes.map(async (child) => [child.name, await child.request("getView", {})] as const),
    );
    return new Map(views);
  }
}

export interface EventSeenByNode<K extends ObservedEvent["kind"]> extends TimestampedEvent {
  /** The name of the node that observed the event. */
  readonly nodeName: string;
  readonly event: Extract<ObservedEvent, { readonly kind: K }>;
}
