import { createHash } from "node:crypto";
import { randomId } from "../../kernel/random.ts";
import { handlersOf } from "../../lease/link.ts";
import type { LeaseLinks, LeaseOpenOptions, LeaseStore } from "../../lease/port.ts";
import type { LeaseRequest } from "../../lease/requests.ts";
import { leaseTimes } from "../../lease/settings.ts";
import { RedisLink } from "./leases/link.ts";
import { checkRedisLeases, type RedisLeasesOptions, type RedisLeasesSettings } from "./leases/options.ts";
import { LAYOUT } from "./leases/script/state.ts";
import { ItemPacker } from "./leases/wire.ts";

/**
 * Bounds of the silence timeout, in milliseconds. After it, the link gives a connection up even if it has no replacement: the
 * server's sessions are lost by then, or nearly.
 */
const SILENCE_TIMEOUT_MS = { min: 1_000, max: 10_000 } as const;

const SINGLE_SERVER_WARNING =
  "Only one Redis server is configured. If it goes down, all strict names are lost. Use three independent servers in production.";

/**
 * Creates a lease store on independent Redis servers (no replication between them, no Redis Cluster). Strict names survive the
 * loss of 1 of 3 servers, or 2 of 5. A single server works too, with weaker guarantees. `docs/redis.md` lists the server
 * requirements.
 *
 * This call does not connect. If a server is unreachable or unsuitable, the node logs a warning and retries forever.
 *
 * Renewals cost each server three requests per node and `ttlMs`, however many names the node holds. A new namespace starts only when
 * all servers answer, and without a guard period if they have run for `ttlMs`. An empty server waits for the longest `ttlMs` among
 * the nodes that have asked it: if that was a mistake, stop those nodes, and restart the server.
 *
 * While DNS is down, a name's last address is used only if the same Redis process answers there. A server gets the password before
 * it can be identified, so use `rediss://` if another server can get that address.
 *
 * @param servers an odd number of URLs, 1 to 7, as `redis://user:password@host:port/database`, or `rediss://` for TLS. Every node
 * must list them in the same order. To choose the IP version, append `?family=4` or `?family=6`.
 * @throws InvalidArgumentError if a server or an option is invalid. The message names it and never contains a password.
 * @example
 * ```ts
 * import { natsBus, startNode } from "rollcall";
 * import { redisLeases } from "rollcall/redis";
 *
 * const leases = redisLeases(["redis://redis-1", "redis://redis-2", "redis://redis-3"]);
 * const node = await startNode({ cluster: "shop", bus: natsBus(), leases });
 * ```
 */
export function redisLeases(
  servers: string | readonly string[],
  options: RedisLeasesOptions = {},
): LeaseStore {
  const settings = checkRedisLeases(servers, options);
  const inNamespace = (namespace: string) => redisLeases(servers, { ...options, namespace });
  return {
    kind: "redis",
    servers: settings.addresses.map(({ text }) => text),
    settings: settings.lease,
    namespace: options.namespace,
    inNamespace: options.namespace === undefined ? inNamespace : undefined,
    open: (node) => new RedisLinks(settings, node),
  };
}

/** The connections of one node to the servers. */
class RedisLinks implements LeaseLinks {
  readonly #links: readonly RedisLink[];
  /** By server index, the id of the Redis process that last answered at that address. */
  readonly #processes = new Map<number, string>();
  #hasWarned = false;
  #closing: Promise<void> | undefined;

  constructor(settings: RedisLeasesSettings, options: LeaseOpenOptions) {
    const { addresses, lease, namespace, tls } = settings;
    const silentMs = Math.min(SILENCE_TIMEOUT_MS.max, Math.max(SILENCE_TIMEOUT_MS.min, lease.ttlMs));
    const guardMs = Math.ceil(leaseTimes(lease).guardMs);
    const packer = new ItemPacker();
    this.#links = addresses.map((address, server) => {
      const configuration = configurationOf(settings, server);
      const nonce = randomId(options.random);
      return new RedisLink(
        {
          ...{ address, tls, silentMs, guardMs, configuration, nonce, packer },
          stateKey: `rollcall:{${namespace}}:state`,
          ttlMs: lease.ttlMs,
          acceptReplicas: settings.acceptReplicas,
          isAlone: addresses.length === 1,
          digest: createHash("sha256").update(configuration).digest("hex").slice(0, 16),
        },
        options,
        {
          ...handlersOf(server, options),
          onConnected: () => {
            this.#warnIfSingleServer(settings, options);
            options.onConnected(server);
          },
          sameAs: (process) => this.#sameAs(server, process, settings),
        },
      );
    });
  }

  send(server: number, id: number, request: LeaseRequest): void {
    this.#links[server]?.send(id, request);
  }

  close(): Promise<void> {
    this.#closing ??= Promise.all(this.#links.map((link) => link.close())).then(() => undefined);
    return this.#closing;
  }

  #warnIfSingleServer({ addresses }: RedisLeasesSettings, options: LeaseOpenOptions): void {
    if (addresses.length > 1 || this.#hasWarned) return;
    this.#hasWarned = true;
    options.onWarning(0, SINGLE_SERVER_WARNING);
  }

  /** Detects two addresses that lead to the same Redis process, including two databases of one server. */
  #sameAs(server: number, process: string, { addresses }: RedisLeasesSettings): string | undefined {
    for (const [other, known] of this.#processes) {
      if (other !== server && known === process) return addresses[other]?.text;
    }
    this.#processes.set(server, process);
    return undefined;
  }
}

/** Returns the configuration that all nodes must share. It includes the server's index, so that mixed-up servers are refused. */
function configurationOf({ addresses, lease }: RedisLeasesSettings, server: number): string {
  const { clockRateBound, serverStepMs, ttlMs } = lease;
  const servers = addresses.map(({ key }) => key);
  return JSON.stringify({ layout: LAYOUT, servers, server, ttlMs, clockRateBound, serverStepMs });
}
