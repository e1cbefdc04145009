import { InvalidArgumentError } from "../kernel/errors/errors.ts";
import { checkNodeId, type NodeId, nameOfNode } from "../kernel/ids.ts";
import type { Random } from "../kernel/random.ts";
import { SystemRandom } from "../kernel/system-random.ts";
import type { Clock } from "../kernel/time/clock.ts";
import { realClock } from "../kernel/time/real-clock.ts";
import { checkKeys, checkWholeNumber } from "../kernel/validation/options.ts";
import { MAX_SERVERS } from "../lease/limits.ts";
import type { LeaseLinks, LeaseOpenOptions, LeaseStore } from "../lease/port.ts";
import { DEFAULT_LEASE_SETTINGS, type LeaseSettings, leaseTimes } from "../lease/settings.ts";
import { keysOf } from "../runtime/waiting/wait-options.ts";
import { MemoryLeases } from "./memory-lease-store.ts";
import type { ProcessClock } from "./process-clock.ts";

/** The options of `memoryLeases`. */
export interface MemoryLeasesOptions {
  /** The number of servers: an odd number from 1 to 7. Default: 3. */
  readonly servers?: number;
  /** How long a server keeps a session that is not renewed: a whole number of milliseconds, 50 to 600,000. Default 10,000. */
  readonly ttlMs?: number;
}

/** In-memory lease servers for the nodes of one program, which can be disconnected from nodes on demand. */
export interface MemoryLeaseStore extends LeaseStore {
  readonly kind: "memory";
  /**
   * Breaks a node's connection to a server until `heal`. Without `node`, it disconnects all current and future nodes.
   *
   * @param server one of `servers`
   * @throws InvalidArgumentError
   */
  cut(server: string, node?: NodeId): void;
  /** Ends all cuts. */
  heal(): void;
}

const DEFAULT_SERVERS = 3;
const OPTION_KEYS = keysOf<MemoryLeasesOptions>({ servers: true, ttlMs: true });

/**
 * Creates in-memory lease servers for real nodes in one program, to try out and test strict names without installing a server.
 * Pass the same store to all nodes. The servers follow the same rules as those on Redis, including the need for a majority, and
 * lose their state when the program ends.
 *
 * Do not use this with `simulate`, which has its own lease servers in virtual time.
 *
 * @throws InvalidArgumentError naming the invalid option
 */
export function memoryLeases(options: MemoryLeasesOptions = {}): MemoryLeaseStore {
  checkKeys(options, OPTION_KEYS, "memoryLeases()");
  const { servers = DEFAULT_SERVERS, ttlMs = DEFAULT_LEASE_SETTINGS.ttlMs } = options;
  if (checkWholeNumber("servers", servers, MAX_SERVERS) % 2 === 0)
    throw new InvalidArgumentError("servers", servers, `an odd number from 1 to ${MAX_SERVERS}`);
  if (!Number.isInteger(ttlMs))
    throw new InvalidArgumentError("ttlMs", ttlMs, "a whole number of milliseconds from 50 to 600000");
  // The servers use this program's monotonic clock, which never jumps.
  const settings = { ...DEFAULT_LEASE_SETTINGS, ttlMs, serverStepMs: 0 };
  leaseTimes(settings);
  return new CuttableLeases(servers, settings, realClock, new SystemRandom());
}

export class CuttableLeases implements MemoryLeaseStore {
  readonly kind = "memory";
  opensLate = false;
  readonly servers: readonly string[];
  readonly settings: LeaseSettings;
  /** In a simulation, the latest OS process of each node name. */
  readonly processes = new Map<string, ProcessClock>();
  readonly #store: MemoryLeases;
  /** The functions that end the cuts. */
  readonly #cuts: (() => void)[] = [];

  constructor(servers: number, settings: LeaseSettings, clock: Clock, random: Random, serverClock = clock) {
    this.#store = new MemoryLeases({
      ...{ clock, random, servers, settings },
      serverNow: () => serverClock.now().monotonicMs,
      sharesClock: true,
    });
    this.servers = this.#store.servers;
    this.settings = this.#store.settings;
  }

  open(options: LeaseOpenOptions): LeaseLinks {
    const process = this.processes.get(nameOfNode(options.clientName as NodeId));
    // Schedule events on the node's own clock, which in a simulation may be busy, paused or killed.
    const onNodeClock = (run: () => void): void =>
      void (process?.isBusy === true ? process.read(run) : options.clock.after(0, run));
    const links = this.#store.open({
      ...options,
      onConnected: (server) => onNodeClock(() => options.onConnected(server)),
      onDisconnected: (server) => onNodeClock(() => options.onDisconnected(server)),
      onReply: (server, id, reply) => onNodeClock(() => options.onReply(server, id, reply)),
    });
    if (process === undefined) return links;
    return { send: (...request) => process.write(() => links.send(...request)), close: () => links.close() };
  }

  cut(name: string, node?: NodeId): void {
    const server = this.servers.indexOf(name);
    if (server < 0) throw new InvalidArgumentError("server", name, `one of ${this.servers.join(", ")}`);
    const client = node === undefined ? undefined : checkNodeId(node);
    this.#cuts.push(() => this.#store.heal(server, client));
    this.#store.cut(server, client);
  }

  /** Makes each listed server reachable only for the node names on its side. Returns a function that ends the partition. */
  partition(sides: readonly (readonly string[])[]): () => void {
    const sideOf = this.servers.map((server) => sides.filter((side) => side.includes(server)).flat());
    return this.#store.partition((server, client) => {
      const side = sideOf[server] ?? [];
      return side.length > 0 && !side.includes(nameOfNode(checkNodeId(client)));
    });
  }

  heal(): void {
    for (const end of this.#cuts.splice(0)) end();
  }
}
