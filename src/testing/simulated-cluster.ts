import type { ClusterNode } from "../api/cluster-node.ts";
import { launch } from "../api/launch.ts";
import type { Logger } from "../kernel/logging/logger.ts";
import { type Random, SeededRandom } from "../kernel/random.ts";
import type { Clock } from "../kernel/time/clock.ts";
import { type NodeOptions, parseOptions } from "../node/options.ts";
import { defaultResolver, WRAPPED } from "../resolve/resolvers.ts";
import type { Resolver } from "../resolve/types.ts";
import { MAX_FRAME_BYTES } from "../wire/frame.ts";
import { repeatInImmediates } from "./immediates.ts";
import type { MemoryNetwork, MemoryNetworkOptions } from "./memory-bus.ts";
import { CuttableLeases } from "./memory-leases.ts";
import type { ProcessClock } from "./process-clock.ts";
import type { TimeSkipper } from "./time-skipper.ts";
import { VirtualClock } from "./virtual-clock.ts";

export interface SimulatedClusterOptions {
  readonly seed: string;
  readonly delayMs: readonly [number, number];
  /** The bandwidth between each node and its server, in each direction. */
  readonly bytesPerSecond?: number | undefined;
  /** The bus's maximum frame size. By default that of NATS, until a node's `limits.messageBytes` needs more. */
  readonly frameBytes?: number | undefined;
  /** A tracing hook, called with one log line per event. */
  readonly onLog?: ((who: string, what: string, kind: LogKind) => void) | undefined;
  /** Without it, every heartbeat is played. */
  readonly skipper?: TimeSkipper | undefined;
  /** Called after each event. It throws to abort the run. */
  readonly afterEvent?: (() => void) | undefined;
  /** Virtual time stands still while this returns true. */
  readonly isBlocked?: (() => boolean) | undefined;
}

/** The project's simulator uses subclasses of these parts, which have more faults. */
export interface ClusterParts<C = ProcessClock, N = MemoryNetwork> {
  createClock(global: Clock, random: Random): C;
  createNetwork(options: MemoryNetworkOptions): N;
}

/** The kind of a log line: an OS process started (`input`), it ended, or any other event (`seen`). */
type LogKind = "input" | "ended" | "seen";

/** One incarnation of a node. */
export interface NodeInstance<C = ProcessClock> {
  readonly name: string;
  readonly clock: C;
  readonly started: Promise<ClusterNode>;
  readonly startedAtMs: number;
  /** Undefined until the node has joined. */
  node: ClusterNode | undefined;
  /** `leaving` starts when `stop()` is called. `gone` means that the node's OS process has ended. */
  state: "starting" | "running" | "leaving" | "gone";
}

/**
 * Runs real nodes, as `startNode` creates them, on an in-memory bus in virtual time. Events run one at a time, and all promise
 * callbacks run before the next event.
 */
export class SimulatedCluster<
  C extends ProcessClock = ProcessClock,
  N extends MemoryNetwork = MemoryNetwork,
> {
  readonly clock: VirtualClock;
  readonly random: Random;
  readonly network: N;
  /** The number of events that have run. */
  events = 0;
  readonly #options: SimulatedClusterOptions;
  readonly #running = new Map<string, NodeInstance<C>>();
  #incarnations = 0;

  constructor(
    protected readonly parts: ClusterParts<C, N>,
    options: SimulatedClusterOptions,
  ) {
    this.#options = options;
    this.clock = options.skipper?.clock ?? new VirtualClock();
    this.random = new SeededRandom(options.seed);
    const [min, max] = options.delayMs;
    this.network = parts.createNetwork({
      clock: options.skipper?.clock.transit ?? this.clock,
      random: this.random.fork("network"),
      delayMs: { min, max },
      bytesPerSecond: options.bytesPerSecond,
      maxPayload: options.frameBytes,
    });
  }

  get nowMs(): number {
    return this.clock.now().monotonicMs;
  }

  /** The nodes whose OS process is running, in the order in which they were started. */
  get present(): readonly NodeInstance<C>[] {
    return [...this.#running.values()];
  }

  at(name: string): NodeInstance<C> | undefined {
    return this.#running.get(name);
  }

  /** Starts a node. A running node with the same name is killed first. */
  start(name: string, options: Partial<NodeOptions> = {}): NodeInstance<C> {
    this.kill(name);
    this.#incarnations += 1;
    const random = this.random.fork(`incarnation:${name}:${this.#incarnations}`);
    const clock = this.parts.createClock(this.clock, random);
    const resolver = options.resolve ?? defaultResolver;
    const resolve = Object.assign(this.#loggingResolver(name, resolver), { [WRAPPED]: resolver });
    const settings = parseOptions({
      logger: this.loggerOf(name),
      cluster: "simulated",
      ...options,
      resolve,
      name,
    });
    // A frame also carries a call's metadata and other fields, so the bus needs room beyond the limit.
    if (this.#options.frameBytes === undefined && settings.limits.messageBytes > this.network.maxPayload / 2)
      this.network.maxPayload = MAX_FRAME_BYTES;
    this.#options.skipper?.extend(clock, settings);
    if (options.leases instanceof CuttableLeases) options.leases.processes.set(name, clock);
    const bus = this.network.bus(name, { read: (deliver) => clock.read(deliver) });
    const connect: typeof bus.connect = (given) =>
      bus.connect({ ...given, onMessage: (...frame) => clock.enter(() => given.onMessage(...frame)) });
    const started = launch(settings, { clock, random, host: "simulated", bus: { ...bus, connect } });
    const member: NodeInstance<C> = {
      name,
      clock,
      started,
      startedAtMs: this.nowMs,
      node: undefined,
      state: "starting",
    };
    this.#running.set(name, member);
    this.tell(name, "starts", "input");
    started.then(
      (node) => {
        member.node = node;
        this.#options.skipper?.onFault();
        if (member.state === "starting") member.state = "running";
        this.tell(name, `has joined as ${node.id}`);
      },
      (error: unknown) => {
        this.tell(name, `could not start: ${String(error)}`, "ended");
        this.#end(member);
      },
    );
    return member;
  }

  /** Kills a node like SIGKILL: it sends no goodbye, and none of its code runs again. */
  kill(name: string): void {
    const member = this.#running.get(name);
    if (member === undefined) return;
    this.tell(name, "is killed", "ended");
    member.clock.kill();
    this.network.kill(name);
    this.#end(member);
  }

  /** Stops or drains a node gracefully, as far as that is possible. */
  async stop(member: NodeInstance, drains = false, deadlineMs?: number): Promise<void> {
    if (member.state !== "running") return;
    member.state = "leaving";
    this.#options.skipper?.onFault();
    this.tell(member.name, "leaves");
    await (drains ? member.node?.drain({ deadlineMs }) : member.node?.stop());
    this.tell(member.name, "has left", "ended");
    this.#end(member);
  }

  pause(member: NodeInstance): void {
    if (member.clock.isPaused) return;
    this.tell(member.name, "stands still");
    member.clock.pause();
    this.#options.skipper?.onFault();
    this.network.pause(member.name);
  }

  resume(member: NodeInstance): void {
    if (!member.clock.isPaused || member.state === "gone") return;
    this.tell(member.name, "goes on");
    this.#options.skipper?.onFault();
    member.clock.resume(() => this.network.resume(member.name));
  }

  tell(who: string, what: string, kind: LogKind = "seen"): void {
    this.#options.onLog?.(who, what, kind);
  }

  /** Advances virtual time until the promise settles. Returns false if it did not settle within `withinMs`. */
  async runUntilSettled(promise: Promise<unknown>, withinMs: number): Promise<boolean> {
    const endsAtMs = this.nowMs + withinMs;
    let isSettled = false;
    const mark = (): void => {
      isSettled = true;
    };
    promise.then(mark, mark);
    await this.run(
      () => {
        if (isSettled) return true;
        this.#options.skipper?.trySkip(this.#running.values(), endsAtMs);
        return (this.clock.nextAtMs ?? Number.POSITIVE_INFINITY) > endsAtMs;
      },
      () => isSettled,
    );
    return isSettled;
  }

  protected run(isOver: () => boolean, isOverInTurn: () => boolean = () => false): Promise<void> {
    return repeatInImmediates(() => {
      this.#options.afterEvent?.();
      if (this.#options.isBlocked?.() === true) return true;
      if (this.clock.isTurnOpen ? isOverInTurn() : isOver()) return false;
      this.events += 1;
      return this.clock.runNext();
    });
  }

  #end(member: NodeInstance): void {
    member.state = "gone";
    this.#options.skipper?.onFault();
    if (this.#running.get(member.name) === member) this.#running.delete(member.name);
  }

  /** Wraps a resolver so that its clashes and verdicts are logged. */
  #loggingResolver(name: string, resolve: Resolver): Resolver {
    if (typeof resolve !== "function") return resolve;
    return (clash) => {
      const contenders = clash.contenders.map(({ pid, meta }) => `${pid} ${toJson({ meta })}`).join(", ");
      this.tell(name, `asks the resolver about ${clash.name}: ${contenders}`);
      const verdict = resolve(clash);
      if (verdict instanceof Promise)
        verdict.then(
          (settled) => this.tell(name, `the verdict on ${clash.name}: ${toJson(settled)}`),
          (error: unknown) => this.tell(name, `the resolver of ${clash.name} failed: ${String(error)}`),
        );
      else this.tell(name, `the verdict on ${clash.name}: ${toJson(verdict)}`);
      return verdict;
    };
  }

  /** Returns a logger that writes to the log of the run. */
  loggerOf(name: string): Logger {
    const write =
      (level: keyof Logger) =>
      (details: object, message: string): void =>
        this.tell(name, `logs (${level}): ${message} ${toJson(details)}`);
    return { debug: () => {}, info: write("info"), warn: write("warn"), error: write("error") };
  }
}

function toJson(details: object): string {
  return JSON.stringify(details, (_key, value: unknown) =>
    value instanceof Error
      ? `${value.name}: ${value.message}`
      : typeof value === "bigint"
        ? String(value)
        : value,
  );
}
