import { existsSync } from "node:fs";
import type {
  ClusterNode,
  Lease,
  Pid,
  StrictHolder,
  StrictRegisterOptions,
  WaitingOptions,
} from "../../../src/index.ts";
import { FencedResourceClient } from "./fenced-resource-client.ts";
import type { WorkerEvent } from "./protocol.ts";
import { StrictWork, type StrictWorkOptions } from "./strict-work.ts";

/** A period in which a name was held, in wall clock time. */
export interface Holding {
  readonly token: bigint;
  /** When the name was granted. */
  readonly fromMs: number;
  readonly toMs: number;
}

export interface Written {
  /** The lease's state when the handler started. */
  readonly before: { readonly aborted: boolean; readonly remainingMs: number; readonly isHeld: boolean };
  /** Whether the fenced resource accepted the write, if one was attempted. */
  readonly isAccepted?: boolean;
}

const LOOK_EVERY_MS = 5;
/** A long timeout, because thousands of concurrent registrations are slow on a busy machine. */
const LONG_TIMEOUT = { timeoutMs: 120_000 } as const;

/** The commands that a test can run on a worker's strict names, in the default scope. */
export class StrictCommands {
  readonly #node: ClusterNode;
  readonly #emit: (event: WorkerEvent) => void;
  readonly #leases = new Map<string, Lease>();
  #work: StrictWork | undefined;

  constructor(node: ClusterNode, emit: (event: WorkerEvent) => void) {
    this.#node = node;
    this.#emit = emit;
  }

  /** Registers a strict name. Without a pid, it spawns a new process as the holder. */
  async strictRegister(
    name: string,
    pid: Pid | undefined,
    options: Omit<StrictRegisterOptions, "signal"> = {},
  ): Promise<{ readonly token: bigint; readonly pid: Pid }> {
    const target = pid ?? this.#node.spawn().pid;
    const lease = await this.#node.strictNames.register(name, target, options);
    this.#leases.set(name, lease);
    lease.signal.addEventListener("abort", () => {
      const { token } = lease;
      this.#emit({ kind: "leaseEnded", name, token, isHeld: lease.isHeld(), why: `${lease.signal.reason}` });
    });
    return { token: lease.token, pid: target };
  }

  /** Concurrently registers many strict names for one process. Returns the wall clock time of the last grant. */
  async strictRegisterMany(prefix: string, count: number): Promise<number> {
    const process = this.#node.spawn();
    const names = Array.from({ length: count }, (_, index) => `${prefix}${index}`);
    const register = (name: string) => this.#node.strictNames.register(name, process, LONG_TIMEOUT);
    const leases = await Promise.all(names.map(register));
    const atMs = Date.now();
    if (leases.some((lease) => !lease.isHeld())) throw new Error(`some of ${prefix} were lost meanwhile`);
    return atMs;
  }

  strictLookup(name: string, options?: WaitingOptions): Promise<StrictHolder | undefined> {
    return this.#node.strictNames.lookup(name, options);
  }

  /** Reads the signal first, because checking an expired lease aborts its signal as a side effect. */
  strictState(name: string): {
    readonly aborted: boolean;
    readonly remainingMs: number;
    readonly isHeld: boolean;
  } {
    const lease = this.#lease(name);
    const { aborted } = lease.signal;
    return { aborted, remainingMs: lease.remainingMs(), isHeld: lease.isHeld() };
  }

  /** Spawns a process that replies to each call with the lease's state at the start of its handler. */
  strictLeaseReporter(name: string): Pid {
    return this.#node.spawn(() => this.strictState(name)).pid;
  }

  /**
   * Spawns a process that, when called, writes to the fenced resource if it holds the lease. If the call passes a file
   * path, the process blocks its event loop between the lease check and the write, until that file exists.
   */
  async strictWriter(name: string, port: number): Promise<Pid> {
    const resource = await FencedResourceClient.connect(port);
    const handler = async (file: unknown): Promise<Written> => {
      const before = this.strictState(name);
      if (!before.isHeld) return { before };
      if (typeof file === "string") {
        this.#emit({ kind: "blocking" });
        // Yield first, so that the event is sent before the event loop blocks.
        await new Promise(setImmediate);
        blockUntil(() => existsSync(file));
      }
      return { before, isAccepted: await resource.write(name, Number(this.#lease(name).token)) };
    };
    return this.#node.spawn(handler).pid;
  }

  strictRelease(name: string): Promise<void> {
    return this.#lease(name).release();
  }

  /** Waits for a strict name, holds it for a while, and releases it. */
  async strictContend(name: string, holdMs: number, timeoutMs: number): Promise<Holding> {
    const process = this.#node.spawn();
    const lease = await this.#node.strictNames.register(name, process, { wait: true, timeoutMs });
    const fromMs = Date.now();
    await new Promise((resolve) => setTimeout(resolve, holdMs));
    if (!lease.isHeld()) throw new Error(`${name} was lost meanwhile`);
    const toMs = Date.now();
    await lease.release();
    return { token: lease.token, fromMs, toMs };
  }

  /** Keeps competing for names and reporting to the fenced resource, until `endStrictWork`. */
  async beginStrictWork(options: StrictWorkOptions): Promise<void> {
    this.#work = await StrictWork.begin(this.#node, options);
  }

  holdStrictNames(names: number, withinMs: number): Promise<void> | undefined {
    return this.#work?.keep(names, withinMs);
  }

  resumeStrictReleases(): void {
    this.#work?.letGo();
  }

  endStrictWork(): Promise<void> | undefined {
    return this.#work?.end();
  }

  #lease(name: string): Lease {
    const lease = this.#leases.get(name);
    if (lease === undefined) throw new Error(`this worker was never granted ${name}`);
    return lease;
  }
}

/** Blocks the event loop until the condition is true, without using the CPU. */
function blockUntil(holds: () => boolean): void {
  const never = new Int32Array(new SharedArrayBuffer(4));
  while (!holds()) Atomics.wait(never, 0, 0, LOOK_EVERY_MS);
}
