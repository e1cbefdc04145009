import { type ClusterNode, type Lease, NameTakenError, type Process } from "../../../src/index.ts";
import { fraction, type Random, SeededRandom } from "../../../src/kernel/random.ts";
import { FencedResourceClient, machineMs, type Note } from "./fenced-resource-client.ts";

export interface StrictWorkOptions {
  /** The TCP port of the fenced resource. */
  readonly resource: number;
  readonly names: readonly string[];
  readonly seed: string;
  /** A release that resolves faster than this was acknowledged by a majority. The API has no other way to tell. */
  readonly sureMs: number;
}

/** The maximum time that a name is held: `short` four times out of five, and otherwise `long`. */
const HOLD_MS = { short: 60, long: 2_000 } as const;
/** Total rates for the writes of all holders and the lookups of one node, so that more names do not use more CPU time. */
const PER_SECOND = { writes: 300, lookups: 50 } as const;
/** The polling interval for the number of held names. */
const COUNT_EVERY_MS = 10;
/** The maximum delay before a failed registration is retried. */
const RETRY_MS = 40;
const TIMES = { register: 8_000, atOnce: 2_000, lookup: 2_000, call: 10_000 } as const;

/**
 * A workload in which a node competes for strict names, with one process per name. Each holder writes to the fenced
 * resource while it believes that it holds the name, then releases it or exits. The node also looks up the names
 * continuously.
 */
export class StrictWork {
  readonly #node: ClusterNode;
  readonly #resource: FencedResourceClient;
  readonly #sureMs: number;
  /** The average interval between a holder's writes, and the interval between lookups of a name. */
  readonly #writeEveryMs: number;
  readonly #lookEveryMs: number;
  readonly #ending = new AbortController();
  readonly #loops: readonly Promise<void>[];
  /** The number of names currently held. */
  #holding = 0;
  #isKeeping = false;
  #lastId = 0;

  private constructor(
    node: ClusterNode,
    resource: FencedResourceClient,
    { names, seed, sureMs }: StrictWorkOptions,
  ) {
    this.#node = node;
    this.#resource = resource;
    this.#sureMs = sureMs;
    this.#writeEveryMs = (1_000 * names.length) / PER_SECOND.writes;
    this.#lookEveryMs = (1_000 * names.length) / PER_SECOND.lookups;
    this.#loops = names.flatMap((name) => [
      this.#contend(name, new SeededRandom(`${seed} ${node.id} ${name}`)),
      this.#lookAtIt(name),
    ]);
  }

  static async begin(node: ClusterNode, options: StrictWorkOptions): Promise<StrictWork> {
    return new StrictWork(node, await FencedResourceClient.connect(options.resource), options);
  }

  /** Stops releasing names. Resolves when the node holds this many, or on timeout. */
  async keep(names: number, withinMs: number): Promise<void> {
    this.#isKeeping = true;
    const endsMs = machineMs() + withinMs;
    while (this.#holding < names && machineMs() < endsMs) await pause(COUNT_EVERY_MS);
  }

  /** Resumes releasing names after `keep`. */
  letGo(): void {
    this.#isKeeping = false;
  }

  /** Releases all names, and resolves when all work has finished and been reported. */
  async end(): Promise<void> {
    this.#ending.abort();
    await Promise.all(this.#loops);
    this.#resource.close();
  }

  get #isEnding(): boolean {
    return this.#ending.signal.aborted;
  }

  async #contend(name: string, random: Random): Promise<void> {
    while (!this.#isEnding) {
      let lease: Lease | undefined;
      const process = this.#node.spawn((calledMs, { self }) =>
        this.#write(name, lease, self, Number(calledMs)),
      );
      lease = await this.#register(name, process, random);
      if (lease === undefined) await pause(RETRY_MS * fraction(random));
      else {
        this.#holding += 1;
        await this.#hold(name, lease, random);
        this.#holding -= 1;
      }
      // Exiting releases any name that the process still holds.
      process.exit();
    }
  }

  async #register(name: string, process: Process, random: Random): Promise<Lease | undefined> {
    this.#lastId += 1;
    const id = this.#lastId;
    const wait = fraction(random) < 0.9;
    const onLost = fraction(random) < 0.5 ? "exit" : "notify";
    const timeoutMs = wait ? TIMES.register : TIMES.atOnce;
    const askedMs = machineMs();
    this.#note(name, { kind: "asks", id, pid: process.pid, atMs: askedMs });
    try {
      const { signal } = this.#ending;
      const lease = await this.#node.strictNames.register(name, process, { wait, onLost, timeoutMs, signal });
      const token = Number(lease.token);
      this.#note(name, { kind: "granted", id, token, atMs: machineMs() });
      lease.signal.addEventListener("abort", () => {
        this.#note(name, { kind: "aborted", token, isHeld: lease.isHeld(), atMs: machineMs() });
      });
      this.#look(name, lease, askedMs);
      return lease;
    } catch (error) {
      const atMs = machineMs();
      if (error instanceof NameTakenError) this.#note(name, { kind: "taken", id, by: error.holder, atMs });
      else this.#note(name, { kind: "failed", id, code: String(error), atMs });
      return undefined;
    }
  }

  async #hold(name: string, lease: Lease, random: Random): Promise<void> {
    const holdMs = (fraction(random) < 0.2 ? HOLD_MS.long : HOLD_MS.short) * fraction(random);
    const endsMs = machineMs() + holdMs;
    const isToHold = (): boolean => !this.#isEnding && (this.#isKeeping || machineMs() < endsMs);
    while (isToHold() && (await this.#callToWrite(lease)))
      await pause(this.#writeEveryMs * 2 * fraction(random));
    const beganMs = machineMs();
    if (!lease.isHeld()) return;
    const token = Number(lease.token);
    this.#note(name, { kind: "releases", token, atMs: beganMs });
    // One time in five, release the name by exiting the process instead.
    if (fraction(random) < 0.2) return;
    const isFar = lease.remainingMs() > this.#sureMs;
    await lease.release();
    const endedMs = machineMs();
    // Report only a release that a majority must have acknowledged. A slow release, or that of an expired lease,
    // resolves without one.
    if (isFar && endedMs - beganMs < this.#sureMs)
      this.#note(name, { kind: "released", token, atMs: endedMs });
  }

  async #callToWrite(lease: Lease): Promise<boolean> {
    try {
      return await this.#node.call<boolean>(lease.pid, machineMs(), { timeoutMs: TIMES.call });
    } catch {
      // The process was terminated because it lost the name.
      return false;
    }
  }

  /** The holder's message handler: checks the lease, then writes to the fenced resource. */
  async #write(name: string, lease: Lease | undefined, self: Process, calledMs: number): Promise<boolean> {
    if (lease === undefined || !this.#look(name, lease, calledMs)) return false;
    const token = Number(lease.token);
    const isAccepted = await this.#resource.write(name, token);
    if (isAccepted) return !self.signal.aborted;
    this.#note(name, { kind: "refused", token, isHeld: lease.isHeld(), atMs: machineMs() });
    return false;
  }

  /**
   * Reports whether the lease is held. `isHeld()` reflects the present. The signal reflects the node's last check
   * before this code ran: SIGSTOP may have come in between, and a suspended process cannot abort a signal.
   *
   * @param sinceMs a time before the node's last check of the lease
   */
  #look(name: string, lease: Lease, sinceMs: number): boolean {
    const token = Number(lease.token);
    const fromMs = machineMs();
    const { aborted } = lease.signal;
    const isHeld = lease.isHeld();
    const toMs = machineMs();
    if (!aborted) this.#note(name, { kind: "held", by: "signal", token, fromMs: sinceMs, toMs });
    if (isHeld) this.#note(name, { kind: "held", by: "isHeld", token, fromMs, toMs });
    return isHeld;
  }

  async #lookAtIt(name: string): Promise<void> {
    while (!this.#isEnding) {
      const fromMs = machineMs();
      try {
        const { signal } = this.#ending;
        const holder = await this.#node.strictNames.lookup(name, { timeoutMs: TIMES.lookup, signal });
        const span = { fromMs, toMs: machineMs() };
        if (holder === undefined) this.#note(name, { kind: "free", ...span });
        else this.#note(name, { kind: "found", pid: holder.pid, token: Number(holder.token), ...span });
      } catch {
        // The lookup failed, so there is no result to record.
      }
      await pause(this.#lookEveryMs);
    }
  }

  #note(name: string, note: Note): void {
    this.#resource.note(name, note);
  }
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
