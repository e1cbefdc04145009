import { HostResolver, MAX_KNOWN_NATS_SERVERS, type ResolvedHost } from "../../clients/host-resolver.ts";
import type { ServerAddress } from "../../clients/nats/address.ts";
import type { NatsSettings } from "../../clients/nats/options.ts";
import { isHandshakeFirst } from "../../clients/nats/tls.ts";
import { messageOf } from "../../kernel/errors/errors.ts";
import { fraction, type Random } from "../../kernel/random.ts";
import type { Clock } from "../../kernel/time/clock.ts";
import { type GreetedServer, probeServer } from "./connect.ts";
import type { ServerList } from "./server-list.ts";

/** Picks the first server to send its NATS greeting, because the client would wait on a hung one. Failed servers come last. */
export class ServerFinder {
  readonly #nats: NatsSettings;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #resolver: HostResolver;
  /** Oldest failure first. Such a server may send a greeting but reject the login, or be partitioned from the others. */
  readonly #failed = new Set<ServerAddress>();
  #failures = 0;
  #search = new AbortController();
  readonly #stopped = new AbortController();

  constructor(nats: NatsSettings, clock: Clock, random: Random) {
    this.#nats = nats;
    this.#clock = clock;
    this.#random = random;
    this.#resolver = new HostResolver(clock, nats.dialTimeoutMs, MAX_KNOWN_NATS_SERVERS);
  }

  /** @param hadWorked true if the node had read the log on this server, which clears earlier failures */
  failed(address: ServerAddress | undefined, hadWorked: boolean): void {
    if (address === undefined || hadWorked) this.#failed.clear();
    if (address === undefined) return;
    this.#failures += 1;
    this.#failed.delete(address);
    this.#failed.add(address);
  }

  stop(): void {
    this.#stopped.abort();
    this.#search.abort();
  }

  /** @param isStart true for the first connection, whose failure is reported to callers that wait for it */
  async find(isStart = false): Promise<GreetedServer> {
    const { dialTimeoutMs: timeoutMs, servers, tls } = this.#nats;
    if (isHandshakeFirst(tls)) {
      this.#resolver.prefetch(servers);
      const address = servers[Math.floor(fraction(this.#random) * servers.length)] as ServerAddress;
      return { address, info: undefined, host: await this.#resolve(address.host) };
    }
    this.#search.abort();
    const search = new AbortController();
    this.#search = search;
    const failures: string[] = [];
    const found = await new Promise<GreetedServer | undefined>((resolve) => {
      const fallbacks = new Map<ServerAddress, GreetedServer>();
      let left = servers.length;
      for (const address of servers) {
        const options = { timeoutMs, clock: this.#clock, signal: search.signal, willRetry: !isStart };
        void probeServer(address, { find: (host) => this.#resolve(host) }, options)
          .then(
            (server) => (this.#failed.has(address) ? fallbacks.set(address, server) : resolve(server)),
            (error: unknown) => failures.push(`${address.label} (${messageOf(error)})`),
          )
          .then(() => {
            left -= 1;
            if (left === 0) resolve([...this.#failed].flatMap((each) => fallbacks.get(each) ?? [])[0]);
          });
      }
    });
    search.abort();
    if (found === undefined) throw new Error(`no server answers: ${failures.join(", ")}`);
    return found;
  }

  /** Describes the configured servers other than this one. */
  listBeside(own: GreetedServer, clientName: string): ServerList {
    const [nats, clock, { signal }] = [this.#nats, this.#clock, this.#stopped];
    const resolver = { find: (host: string) => this.#resolve(host) };
    const greet = async (address: ServerAddress, timeoutMs: number): Promise<GreetedServer> =>
      isHandshakeFirst(nats.tls)
        ? { address, info: undefined, host: await resolver.find(address.host) }
        : probeServer(address, resolver, { timeoutMs, clock, signal, willRetry: true });
    return { nats, own, clock, clientName, greet };
  }

  /** One name may stand for several servers, so each failure puts another of its IP addresses first. */
  async #resolve(name: string): Promise<ResolvedHost> {
    const host = await this.#resolver.find(name);
    const first = this.#failures % host.addresses.length;
    return { ...host, addresses: [...host.addresses.slice(first), ...host.addresses.slice(0, first)] };
  }
}
