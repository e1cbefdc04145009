import { createHash } from "node:crypto";
import { randomId } from "../../../kernel/random.ts";
import { handlersOf } from "../../../lease/link.ts";
import type { LeaseLinks, LeaseOpenOptions, LeaseStore } from "../../../lease/port.ts";
import type { LeaseRequest } from "../../../lease/requests.ts";
import { type LeaseSettings, leaseTimes } from "../../../lease/settings.ts";
import { RedisLink } from "./link.ts";
import type { RedisLeasesSettings } from "./options.ts";

/**
 * Bounds of the silence timeout, in milliseconds. After it, the link gives a connection up even if it has no replacement: the
 * server's sessions are lost by then, or nearly.
 */
const SILENCE_TIMEOUT_MS = { min: 1_000, max: 10_000 } as const;

/** Version of the data layout on the servers. Changes when older nodes could not work with the new layout. */
const LAYOUT = 1;

const SINGLE_SERVER_WARNING =
  "Only one Redis server is configured. If it goes down, all strict names are lost. Use three independent servers in production.";

export class RedisLeaseStore implements LeaseStore {
  readonly kind = "redis";
  readonly servers: readonly string[];
  readonly settings: LeaseSettings;
  readonly inNamespace: LeaseStore["inNamespace"];
  readonly #redis: RedisLeasesSettings;

  constructor(settings: RedisLeasesSettings, inNamespace?: LeaseStore["inNamespace"]) {
    this.inNamespace = inNamespace;
    this.#redis = settings;
    this.settings = settings.lease;
    this.servers = settings.addresses.map(({ text }) => text);
  }

  open(options: LeaseOpenOptions): LeaseLinks {
    return new RedisLinks(this.#redis, options);
  }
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
    this.#links = addresses.map((address, server) => {
      const configuration = configurationOf(settings, server);
      const nonce = randomId(options.random);
      return new RedisLink(
        {
          ...{ address, tls, silentMs, guardMs, configuration, nonce },
          stateKey: `rollcall:{${namespace}}:state`,
          ttlMs: lease.ttlMs,
          acceptReplicas: settings.acceptReplicas,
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
