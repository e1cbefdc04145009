import { fraction, type Random } from "../kernel/random.ts";
import type { Clock } from "../kernel/time/clock.ts";
import { MemoryLeaseServer } from "../lease/memory/server.ts";
import type { LeaseLinks, LeaseOpenOptions, LeaseStore } from "../lease/port.ts";
import type { LeaseRequest } from "../lease/requests.ts";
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

/** The connection of one node to one server. */
interface Lane {
  readonly client: LeaseOpenOptions;
  readonly server: number;
  isUp: boolean;
  lastMs: number;
  /** The requests in flight, in the order of sending. */
  readonly inFlight: (() => void)[];
  /** Incremented when the connection breaks, so that replies to earlier requests are dropped. */
  breaks: number;
}

const ALL = "(all)";

/** The initial uptime of the servers: long enough that their guard period is over. */
const INITIAL_UPTIME_MS = 86_400_000;

/** In-memory lease servers, and the network between them and the nodes of one program. Faults can be injected. */
export class MemoryLeases implements LeaseStore {
  readonly kind = "memory";
  readonly servers: readonly string[];
  readonly settings: LeaseSettings;
  readonly members: readonly MemoryLeaseServer[];
  readonly #options: MemoryLeasesOptions;
  /** The connections of all clients that have not closed. */
  readonly #lanes = new Set<Lane>();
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
  open(client: LeaseOpenOptions, configuration = JSON.stringify([this.servers, this.settings])): LeaseLinks {
    const lanes = this.servers.map(
      (_, server): Lane => ({ client, server, isUp: false, lastMs: 0, inFlight: [], breaks: 0 }),
    );
    for (const lane of lanes) this.#lanes.add(lane);
    this.#afterDelay(() => {
      for (const lane of lanes) this.#connect(lane);
    });
    return {
      send: (server, id, request) => {
        const lane = lanes[server];
        if (lane?.isUp === true && this.#lanes.has(lane)) this.#transmit(lane, id, request, configuration);
      },
      close: async () => {
        for (const lane of lanes) this.#lanes.delete(lane);
      },
    };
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

  #transmit(lane: Lane, id: number, request: LeaseRequest, configuration: string): void {
    const { breaks, client, server } = lane;
    lane.inFlight.push(() => {
      const reply = this.members[server]?.execute(request, configuration);
      if (reply === undefined) return;
      this.#afterDelay(() => {
        if (this.#lanes.has(lane) && lane.breaks === breaks) client.onReply(server, id, reply);
      });
    });
    // Run the oldest request: real timers can fire out of order, and a late release would undo a later vote.
    this.#afterDelay(() => lane.inFlight.shift()?.(), lane);
  }

  #breakLinks(server: number): void {
    for (const lane of this.#lanes) {
      if (lane.server !== server || !lane.isUp || this.#reaches(lane)) continue;
      lane.isUp = false;
      lane.breaks += 1;
      lane.client.onDisconnected(server);
    }
  }

  #restoreLinks(server: number): void {
    for (const lane of this.#lanes) if (lane.server === server) this.#connect(lane);
  }

  #connect(lane: Lane): void {
    if (lane.isUp || !this.#lanes.has(lane) || !this.#reaches(lane)) return;
    lane.isUp = true;
    lane.client.onConnected(lane.server);
  }

  #reaches({ client: { clientName }, server }: Lane): boolean {
    for (const separates of this.#partitions) if (separates(server, clientName)) return false;
    return !this.#cuts.has(keyOf(server, ALL)) && !this.#cuts.has(keyOf(server, clientName));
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

function keyOf(server: number, client: string): string {
  return `${server} ${client}`;
}
