import {
  type Address,
  type CallOptions,
  type ClusterNode,
  type DrainOptions,
  type ExitReason,
  type GroupAddress,
  type Logger,
  type Monitor,
  type MonitorTarget,
  type NodeStats,
  type NodeView,
  natsBus,
  type Pid,
  type ScopeOptions,
  type SendOptions,
  startNode,
  type WaitingOptions,
} from "../../../src/index.ts";
import { leasesOf } from "./leases.ts";
import { Load, type LoadReport } from "./load.ts";
import { type ProcessKind, type ProcessOptions, TestProcesses } from "./processes.ts";
import {
  type OpenResources,
  type Received,
  type SerializedError,
  type Started,
  type StartOptions,
  serializeError,
  type WorkerEvent,
} from "./protocol.ts";
import { type ResolverName, resolverOf } from "./resolvers.ts";
import { ResourceTracker } from "./resources.ts";
import { follow, ScopeCommands } from "./scope-commands.ts";
import { StrictCommands } from "./strict-commands.ts";
import { sendMixed, type TrafficTarget } from "./traffic.ts";

const LINES_OF_STACK = 6;

/** The commands that a test can run on a worker's node. */
export class NodeCommands {
  readonly #emit: (event: WorkerEvent) => void;
  readonly #monitors = new Map<number, Monitor>();
  readonly #watches = new Map<number, AbortController>();
  readonly #scopes = new Map<string, ScopeCommands>();
  readonly #processes: TestProcesses;
  readonly #tracker = new ResourceTracker();
  readonly #resourcesBefore: readonly string[];
  #load: Load | undefined;
  #node: ClusterNode | undefined;
  #strict: StrictCommands | undefined;
  #lastMonitor = 0;

  constructor(emit: (event: WorkerEvent) => void) {
    this.#emit = emit;
    this.#processes = new TestProcesses(emit);
    this.#resourcesBefore = process.getActiveResourcesInfo();
  }

  /** Returns the commands for a scope, by default those of the default scope. */
  scopeCommands(scope = "default"): ScopeCommands {
    const commands = this.#scopes.get(scope);
    if (commands === undefined) throw new Error(`this worker has not opened scope ${JSON.stringify(scope)}`);
    return commands;
  }

  get strictCommands(): StrictCommands {
    if (this.#strict === undefined) throw new Error("this worker has not started its node");
    return this.#strict;
  }

  async start(options: StartOptions): Promise<Started> {
    const { servers, leases, resolve, ...others } = options;
    const node = await startNode({
      ...others,
      bus: natsBus({ servers }),
      logger: this.#logger(),
      ...(resolve === undefined ? {} : { resolve: this.#resolver(resolve) }),
      ...(leases === undefined ? {} : { leases: leasesOf(leases) }),
    });
    this.#node = node;
    this.#strict = new StrictCommands(node, this.#emit);
    this.#scopes.clear();
    this.#addScope("default", node);
    void node.closed.then(({ kind }) => this.#emit({ kind: "closed", closed: kind }));
    return { id: node.id };
  }

  async openScope(scope: string, resolve?: ResolverName, options: ScopeOptions = {}): Promise<void> {
    const node = this.#running;
    const resolver = resolve === undefined ? {} : { resolve: this.#resolver(resolve) };
    this.#addScope(scope, await node.scope(scope, { ...options, ...resolver }));
  }

  spawn(kind: ProcessKind = "idle", options: ProcessOptions = {}): Pid {
    return this.#processes.spawn(this.#running, kind, options);
  }

  spawnMany(count: number, kind: ProcessKind = "idle"): readonly Pid[] {
    return Array.from({ length: count }, () => this.spawn(kind));
  }

  exit(pid: Pid, reason?: ExitReason): void {
    this.#processes.exit(pid, reason);
  }

  /** Exits a process, and returns what the node reports about its names and groups in the same tick. */
  exitAndLook(pid: Pid, names: readonly string[], groups: readonly string[]) {
    const node = this.#running;
    this.#processes.exit(pid, undefined);
    return {
      held: names.filter((name) => node.names.whereis(name) !== undefined),
      joined: groups.filter((group) => node.groups.members(group).length > 0),
      namesOf: node.names.namesOf(pid),
      groupsOf: node.groups.groupsOf(pid),
    };
  }

  isAlive(pid: Pid): boolean {
    return this.#processes.isAlive(pid);
  }

  /** Returns the messages that a `record` process has received, in order. */
  received(pid: Pid): readonly Received[] {
    return this.#processes.received(pid);
  }

  send(to: Address, message: unknown, options?: SendOptions): void {
    this.#running.send(to, message, options);
  }

  call(to: Address, message: unknown, options?: CallOptions): Promise<unknown> {
    return this.#running.call(to, message, options);
  }

  async multicall(to: GroupAddress | readonly Address[], message: unknown, options?: CallOptions) {
    const { replies, failures } = await this.#running.multicall(to, message, options);
    return {
      replies,
      failures: failures.map((failure) => ({ to: failure.to, error: serializeError(failure.error) })),
    };
  }

  sendMixed(to: TrafficTarget, first: number, count: number): Promise<number> {
    return sendMixed(this.#running, to, first, count);
  }

  /**
   * Sends the numbers from 0 upward in one tick. Returns how many sends succeeded, and the error of the first that
   * failed.
   */
  sendMany(
    to: Address,
    count: number,
    padding = "",
  ): { readonly taken: number; readonly error?: SerializedError } {
    for (let taken = 0; taken < count; taken += 1) {
      try {
        this.#running.send(to, padding === "" ? taken : { taken, padding });
      } catch (error) {
        return { taken, error: serializeError(error) };
      }
    }
    return { taken: count };
  }

  /** Starts a monitor, and returns the id that its down event will carry. */
  monitor(target: MonitorTarget): number {
    const monitor = this.#running.monitor(target);
    this.#lastMonitor += 1;
    const number = this.#lastMonitor;
    this.#monitors.set(number, monitor);
    void monitor.down.then((down) => this.#emit({ kind: "down", monitor: number, down }));
    return number;
  }

  cancelMonitor(monitor: number): boolean {
    return this.#monitors.get(monitor)?.cancel() ?? false;
  }

  watchNodes(): number {
    return follow(
      this.#watches,
      (signal) => this.#running.watchNodes({ signal }),
      (watch, event) => this.#emit({ kind: "node", watch, event }),
    );
  }

  unwatch(watch: number): void {
    this.#watches.get(watch)?.abort();
  }

  nodes(): readonly NodeView[] {
    return this.#running.nodes();
  }

  settled(options?: WaitingOptions): Promise<void> {
    return this.#running.settled(options);
  }

  flushed(options?: WaitingOptions): Promise<void> {
    return this.#running.flushed(options);
  }

  stats(): NodeStats {
    return this.#running.stats();
  }

  /** Calls the API of the stopped node, and returns the error of each call. Every call should fail. */
  async afterStop(): Promise<Readonly<Record<string, SerializedError | "accepted">>> {
    const node = this.#running;
    const { names, groups } = node;
    const attempts: Record<string, () => unknown> = {
      spawn: () => node.spawn(),
      nodes: () => node.nodes(),
      settled: () => node.settled(),
      stats: () => node.stats(),
      whereis: () => names.whereis("x"),
      unregister: () => names.unregister("x"),
      members: () => groups.members("x"),
      publish: () => groups.publish("x", 1),
      watch: () => names.watch(),
    };
    const errors: Record<string, SerializedError | "accepted"> = {};
    for (const [name, attempt] of Object.entries(attempts)) {
      try {
        await attempt();
        errors[name] = "accepted";
      } catch (error) {
        errors[name] = serializeError(error);
      }
    }
    return errors;
  }

  /** Keeps registering names with this prefix and joining groups, until `endLoad`. */
  beginLoad(prefix: string): void {
    this.#load = new Load(this.#running, prefix);
  }

  loadProgress(): number {
    return this.#load?.progress ?? 0;
  }

  endLoad(): Promise<LoadReport> | undefined {
    return this.#load?.end();
  }

  /** Reports a `blocking` event, then blocks the event loop for this long. */
  async block(ms: number): Promise<void> {
    this.#emit({ kind: "blocking" });
    await new Promise(setImmediate);
    const endsAtMs = performance.now() + ms;
    while (performance.now() < endsAtMs);
  }

  drain(options?: DrainOptions): Promise<void> {
    return this.#running.drain(options);
  }

  stop(): Promise<void> {
    return this.#running.stop();
  }

  trackResources(): void {
    this.#tracker.begin();
  }

  openResources(): OpenResources {
    return {
      before: this.#resourcesBefore,
      after: process.getActiveResourcesInfo(),
      tracked: this.#tracker.live,
    };
  }

  get #running(): ClusterNode {
    if (this.#node === undefined) throw new Error("this worker has not started its node");
    return this.#node;
  }

  #addScope(name: string, scope: Pick<ClusterNode, "names" | "strictNames" | "groups">): void {
    const { names, strictNames, groups } = scope;
    this.#scopes.set(
      name,
      new ScopeCommands({ scope: name, names, strictNames, groups }, this.#emit, this.#watches),
    );
  }

  #resolver(name: ResolverName) {
    return resolverOf(name, (clash) => this.#emit({ kind: "resolving", resolver: name, clash }));
  }

  #logger(): Logger {
    const at =
      (level: "warn" | "error") =>
      (details: unknown, message?: unknown): void => {
        this.#emit({ kind: "log", level, text: `${String(message)} ${toText(details)}` });
      };
    return { debug: () => {}, info: () => {}, warn: at("warn"), error: at("error") };
  }
}

function toText(details: unknown): string {
  return JSON.stringify(details, (_key, value: unknown) =>
    value instanceof Error
      ? { ...serializeError(value), stack: value.stack?.split("\n", LINES_OF_STACK) }
      : value,
  );
}
