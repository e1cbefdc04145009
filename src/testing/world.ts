import { fraction, type Random, SeededRandom } from "../kernel/random.ts";
import { launch } from "../node/launch.ts";
import { type NodeOptions, parseOptions } from "../node/options.ts";
import type { ClusterNode } from "../node/types.ts";
import { keepOldest } from "../resolve/resolvers.ts";
import type { Resolver } from "../resolve/types.ts";
import type { Logger } from "../runtime/logger.ts";
import { drained } from "./guard.ts";
import { type FrameSeen, MemoryNetwork } from "./memory-bus.ts";
import { OwnClock } from "./own-clock.ts";
import { VirtualClock } from "./virtual-clock.ts";

interface ShellWorldOptions {
  readonly seed: string;
  readonly delayMs: readonly [number, number];
  readonly turnMs: readonly [number, number];
  /** The bus's maximum frame size. */
  readonly frameBytes?: number | undefined;
  /** A tracing hook, called with one log line per event. */
  readonly tell?: ((who: string, what: string, kind: Kind) => void) | undefined;
  /** A tracing hook, called for each frame when it arrives or is lost. */
  readonly onFrame?: ((frame: FrameSeen) => void) | undefined;
  /** Called after each event. It throws to abort the run. */
  readonly look?: (() => void) | undefined;
}

/** The kind of a log line: an OS process started (`input`), it ended, or any other event (`seen`). */
type Kind = "input" | "ended" | "seen";

/** One incarnation of a node. */
export interface Member {
  readonly name: string;
  readonly clock: OwnClock;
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
export class ShellWorld {
  readonly clock = new VirtualClock();
  readonly random: Random;
  readonly network: MemoryNetwork;
  /** The number of events that have run. */
  events = 0;
  readonly #options: ShellWorldOptions;
  readonly #present = new Map<string, Member>();
  #incarnations = 0;
  #namesakes = 0;

  constructor(options: ShellWorldOptions) {
    this.#options = options;
    this.random = new SeededRandom(options.seed);
    const [min, max] = options.delayMs;
    this.network = new MemoryNetwork({
      clock: this.clock,
      random: this.random.fork("network"),
      delayMs: { min, max },
      ...(options.frameBytes === undefined ? {} : { maxPayload: options.frameBytes }),
      onFrame: options.onFrame,
    });
  }

  get nowMs(): number {
    return this.clock.now().monotonicMs;
  }

  /** The nodes whose OS process is running, in the order in which they were started. */
  get present(): readonly Member[] {
    return [...this.#present.values()];
  }

  at(name: string): Member | undefined {
    return this.#present.get(name);
  }

  /** Starts a node. A running node with the same name is killed first. */
  start(name: string, options: Partial<NodeOptions> = {}): Member {
    this.kill(name);
    this.#incarnations += 1;
    const random = this.random.fork(`incarnation:${name}:${this.#incarnations}`);
    const clock = new OwnClock(this.clock, this.#turns(random.fork("turns")));
    const resolve = this.#toldResolver(name, options.resolve ?? keepOldest);
    const settings = parseOptions({
      logger: this.loggerOf(name),
      cluster: "simulated",
      ...options,
      resolve,
      name,
    });
    const bus = this.network.bus(name);
    const started = launch(settings, { clock, random, host: "simulated", bus });
    const member: Member = {
      name,
      clock,
      started,
      startedAtMs: this.nowMs,
      node: undefined,
      state: "starting",
    };
    this.#present.set(name, member);
    this.tell(name, "starts", "input");
    started.then(
      (node) => {
        member.node = node;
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

  /** Starts a second OS process with the name of a running node. */
  async startNamesake(name: string): Promise<ClusterNode> {
    this.#namesakes += 1;
    const label = `${name}, again ${this.#namesakes}`;
    const random = this.random.fork(`namesake:${label}`);
    const clock = new OwnClock(this.clock, this.#turns(random.fork("turns")));
    const settings = parseOptions({ logger: this.loggerOf(label), cluster: "simulated", name });
    this.tell(name, "is started once more", "input");
    return launch(settings, { clock, random, host: "simulated", bus: this.network.bus(label) });
  }

  /** Kills a node like SIGKILL: it sends no goodbye, and none of its code runs again. */
  kill(name: string): void {
    const member = this.#present.get(name);
    if (member === undefined) return;
    this.tell(name, "is killed", "ended");
    member.clock.kill();
    this.network.kill(name);
    this.#end(member);
  }

  /** Stops or drains a node gracefully, as far as that is possible. */
  async stop(member: Member, drains = false, deadlineMs?: number): Promise<void> {
    if (member.state !== "running") return;
    member.state = "leaving";
    this.tell(member.name, "leaves");
    await (drains ? member.node?.drain({ deadlineMs }) : member.node?.stop());
    this.tell(member.name, "has left", "ended");
    this.#end(member);
  }

  pause(member: Member): void {
    if (member.clock.isPaused) return;
    this.tell(member.name, "stands still");
    member.clock.pause();
    this.network.pause(member.name);
  }

  resume(member: Member): void {
    if (!member.clock.isPaused || member.state === "gone") return;
    this.tell(member.name, "goes on");
    member.clock.resume(() => this.network.resume(member.name));
  }

  tell(who: string, what: string, kind: Kind = "seen"): void {
    this.#options.tell?.(who, what, kind);
  }

  /** Advances virtual time by `ms`. */
  async runFor(ms: number): Promise<void> {
    const endsAtMs = this.nowMs + ms;
    await this.#run(() => (this.clock.nextAtMs ?? Number.POSITIVE_INFINITY) > endsAtMs);
    this.clock.runUntil(endsAtMs);
    await drained();
  }

  /** Advances virtual time until the promise settles. Returns false if it did not settle within `withinMs`. */
  async runUntilSettled(promise: Promise<unknown>, withinMs: number): Promise<boolean> {
    const endsAtMs = this.nowMs + withinMs;
    let isSettled = false;
    const mark = (): void => {
      isSettled = true;
    };
    promise.then(mark, mark);
    await this.#run(
      () => isSettled || (this.clock.nextAtMs ?? Number.POSITIVE_INFINITY) > endsAtMs,
      () => isSettled,
    );
    return isSettled;
  }

  async #run(isOver: () => boolean, isOverInTurn: () => boolean = () => false): Promise<void> {
    for (;;) {
      await drained();
      this.#options.look?.();
      if (this.clock.isTurnOpen ? isOverInTurn() : isOver()) return;
      this.events += 1;
      if (!this.clock.runNext()) return;
    }
  }

  #end(member: Member): void {
    member.state = "gone";
    if (this.#present.get(member.name) === member) this.#present.delete(member.name);
  }

  /** Wraps a resolver so that its clashes and verdicts are logged. */
  #toldResolver(name: string, resolve: Resolver): Resolver {
    if (typeof resolve !== "function") return resolve;
    return (clash) => {
      const contenders = clash.contenders.map(({ pid, meta }) => `${pid} ${shown({ meta })}`).join(", ");
      this.tell(name, `asks the resolver about ${clash.name}: ${contenders}`);
      const verdict = resolve(clash);
      if (verdict instanceof Promise)
        verdict.then(
          (settled) => this.tell(name, `the verdict on ${clash.name}: ${shown(settled)}`),
          (error: unknown) => this.tell(name, `the resolver of ${clash.name} failed: ${String(error)}`),
        );
      else this.tell(name, `the verdict on ${clash.name}: ${shown(verdict)}`);
      return verdict;
    };
  }

  #turns(random: Random): () => number {
    const [least, most] = this.#options.turnMs;
    return () => (most === 0 ? 0 : least + fraction(random) * (most - least));
  }

  /** Returns a logger that writes to the log of the run. */
  loggerOf(name: string): Logger {
    const write =
      (level: keyof Logger) =>
      (details: object, message: string): void =>
        this.tell(name, `logs (${level}): ${message} ${shown(details)}`);
    return { debug: () => {}, info: write("info"), warn: write("warn"), error: write("error") };
  }
}

function shown(details: object): string {
  return JSON.stringify(details, (_key, value: unknown) =>
    value instanceof Error
      ? `${value.name}: ${value.message}`
      : typeof value === "bigint"
        ? String(value)
        : value,
  );
}
