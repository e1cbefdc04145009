import { fraction, type Random } from "../kernel/random.ts";
import type { Clock } from "../kernel/time/clock.ts";
import { MemoryLeaseServer } from "../lease/memory/server.ts";
import type { LeaseLinks, LeaseOpenOptions, LeaseStore } from "../lease/port.ts";
import type { LeaseReply, LeaseRequest } from "../lease/requests.ts";
import { DEFAULT_LEASE_SETTINGS, type LeaseSettings } from "../lease/settings.ts";

interface MemoryLeasesOptions {
  readonly clock: Clock;
  readonly random: Random;
  /** The number of servers. Default: 3. */
  readonly servers?: number | undefined;
  readonly settings?: Partial<LeaseSettings> | undefined;
  /** The latency of a request or a reply, in milliseconds. Default: 0.2 to 2. */
  readonly delayMs?: { readonly min: number; readonly max: number } | undefined;
  /** Reads the clock of a server. Default: the wall clock of `clock`. */
  readonly serverNow?: ((server: number) => number) | undefined;
  /** Passed on to `MemoryLeaseServer`. */
  readonly sharesClock?: boolean | undefined;
}

/** Returns true if a partition lies between this server and this client. */
type Separates = (server: number, client: string) => boolean;

/** The initial uptime of the servers: long enough that their guard period is over. */
const INITIAL_UPTIME_MS = 86_400_000;

/** In-memory lease servers, and the network between them and the nodes of one program. Faults can be injected. */
export class MemoryLeases implements LeaseStore {
  readonly kind = "memory";
  readonly servers: readonly string[];
  readonly settings: LeaseSettings;
  readonly members: readonly MemoryLeaseServer[];
  readonly #options: MemoryLeasesOptions;
  readonly #clients = new Set<MemoryLinks>();
  /** The active cuts, keyed by server and by client name or `ALL`. */
  readonly #cuts = new Set<string>();
  readonly #partitions = new Set<Separates>();

  constructor(options: MemoryLeasesOptions) {
    const { clock, servers = 3, serverNow = () => clock.now().wallMs } = options;
    this.#options = options;
    this.settings = { ...DEFAULT_LEASE_SETTINGS, ...options.settings };
    this.servers = Array.from({ length: servers }, (_, server) => `memory-${server + 1}`);
    this.members = this.servers.map((_, server) => {
      const now = (): number => serverNow(server);
      const { sharesClock } = options;
      return new MemoryLeaseServer({
        settings: this.settings,
        now,
        startedMs: now() - INITIAL_UPTIME_MS,
        sharesClock,
      });
    });
  }

  /** @param configuration overrides the configuration derived from the settings */
  open(options: LeaseOpenOptions, configuration = configurationOf(this)): LeaseLinks {
    const links = new MemoryLinks(options, this, configuration);
    this.#clients.add(links);
    this.#afterDelay(() => {
      for (const server of this.members.keys()) this.#connect(links, server);
    });
    return links;
  }

  /** Breaks the connection of one client, or of all clients, to a server until `heal`. */
  cut(server: number, client = ALL): void {
    this.#cuts.add(keyOf(server, client));
    this.#breakLinks(server);
  }

  heal(server: number, client = ALL): void {
    this.#cuts.delete(keyOf(server, client));
    this.#restoreLinks(server);
  }

  /** Separates current and future clients from servers. Returns a function that ends the partition. */
  partition(separates: Separates): () => void {
    this.#partitions.add(separates);
    for (const server of this.members.keys()) this.#breakLinks(server);
    return () => {
      this.#partitions.delete(separates);
      for (const server of this.members.keys()) this.#restoreLinks(server);
    };
  }

  /** For `MemoryLinks` only. */
  transmit(
    links: MemoryLinks,
    server: number,
    request: LeaseRequest,
    answer: (reply: LeaseReply) => void,
  ): void {
    const lane = links.lane(server);
    lane.inFlight.push(() => {
      const reply = this.members[server]?.execute(request, links.configuration);
      if (reply !== undefined) this.#afterDelay(() => answer(reply));
    });
    // Run the oldest request: real timers can fire out of order, and a late release would undo a later vote.
    this.#afterDelay(() => lane.inFlight.shift()?.(), lane);
  }

  /** For `MemoryLinks` only. */
  removeClient(links: MemoryLinks): void {
    this.#clients.delete(links);
  }

  #breakLinks(server: number): void {
    for (const links of this.#clients) if (!this.#reaches(links, server)) links.disconnect(server);
  }

  #restoreLinks(server: number): void {
    for (const links of this.#clients) this.#connect(links, server);
  }

  #connect(links: MemoryLinks, server: number): void {
    if (this.#clients.has(links) && this.#reaches(links, server)) links.connect(server);
  }

  #reaches(links: MemoryLinks, server: number): boolean {
    for (const separates of this.#partitions) if (separates(server, links.name)) return false;
    return !this.#cuts.has(keyOf(server, ALL)) && !this.#cuts.has(keyOf(server, links.name));
  }

  /** Runs a function after a random network delay. @param lane keeps the functions of one connection in order */
  #afterDelay(run: () => void, lane: { lastMs: number } = { lastMs: 0 }): void {
    const { clock, delayMs = { min: 0.2, max: 2 }, random } = this.#options;
    const nowMs = clock.now().monotonicMs;
    const atMs = nowMs + delayMs.min + fraction(random) * (delayMs.max - delayMs.min);
    lane.lastMs = Math.max(atMs, lane.lastMs);
    clock.after(lane.lastMs - nowMs, run);
  }
}

const ALL = "(all)";

function configurationOf({ servers, settings }: LeaseStore): string {
  return JSON.stringify([servers, settings]);
}

function keyOf(server: number, client: string): string {
  return `${server} ${client}`;
}

interface ServerConnection {
  isUp: boolean;
  lastMs: number;
  /** The requests in flight, in the order of sending. */
  readonly inFlight: (() => void)[];
  /** Incremented when the connection breaks, so that replies to earlier requests are dropped. */
  breaks: number;
}

/** The connections of one node to the servers of a `MemoryLeases`. */
class MemoryLinks implements LeaseLinks {
  readonly name: string;
  readonly configuration: string;
  readonly #options: LeaseOpenOptions;
  readonly #store: MemoryLeases;
  readonly #lanes: ServerConnection[];
  #closed = false;

  constructor(options: LeaseOpenOptions, store: MemoryLeases, configuration: string) {
    this.configuration = configuration;
    this.name = options.clientName;
    this.#options = options;
    this.#store = store;
    this.#lanes = store.servers.map(() => ({ isUp: false, lastMs: 0, inFlight: [], breaks: 0 }));
  }

  lane(server: number): ServerConnection {
    return this.#lanes[server] ?? { isUp: false, lastMs: 0, inFlight: [], breaks: 0 };
  }

  connect(server: number): void {
    const lane = this.lane(server);
    if (this.#closed || lane.isUp) return;
    lane.isUp = true;
    this.#options.onConnected(server);
  }

  disconnect(server: number): void {
    const lane = this.lane(server);
    if (this.#closed || !lane.isUp) return;
    lane.isUp = false;
    lane.breaks += 1;
    this.#options.onDisconnected(server);
  }

  send(server: number, id: number, request: LeaseRequest): void {
    const lane = this.lane(server);
    if (this.#closed || !lane.isUp) return;
    const { breaks } = lane;
    this.#store.transmit(this, server, request, (reply) => {
      if (!this.#closed && lane.breaks === breaks) this.#options.onReply(server, id, reply);
    });
  }

  close(): Promise<void> {
    this.#closed = true;
    this.#store.removeClient(this);
    return Promise.resolve();
  }
}
