import { randomId } from "../../kernel/random.ts";
import { handlersOf } from "../../lease/link.ts";
import type { LeaseLinks, LeaseOpenOptions, LeaseStore } from "../../lease/port.ts";
import type { LeaseSettings } from "../../lease/settings.ts";
import { SILENCE_TIMEOUT_MS } from "./limits.ts";
import { JetstreamLink } from "./link.ts";
import type { JetstreamLeasesSettings } from "./options.ts";
import { checkJetstreamLeases, type JetstreamLeasesOptions } from "./options.ts";
import { measureStalls } from "./timeouts.ts";

/**
 * Creates a lease store that uses a NATS JetStream stream. Use it if you have a NATS cluster and no Redis. The stream is
 * replicated, so Rollcall treats it as a single lease server. `docs/jetstream.md` describes its assumptions and limits.
 *
 * This call does not connect. If the servers are unreachable or unsuitable, the node logs a warning and retries forever.
 *
 * Every node reads all nodes' requests, including each idle node's three renewals per `ttlMs`. A request carries up to 256 names with
 * their metadata, and must fit in `max_payload`. A node that reconnects gives up its names if the entries that it missed are gone.
 * Entries normally stay for `ttlMs`, but as few as 1,000 to 2,000 stay if the stream has `max_msgs` or has been full.
 * After damage to the stream, new tokens exceed lost ones that no running node knows if the nodes' clocks differ by less than `ttlMs`.
 *
 * @throws InvalidArgumentError if an option is invalid. The message names the option and never contains a password.
 */
export function jetstreamLeases(options: JetstreamLeasesOptions = {}): LeaseStore {
  const settings = checkJetstreamLeases(options);
  const inNamespace = (bucket: string) => jetstreamLeases({ ...options, bucket });
  return new JetstreamLeaseStore(settings, options.bucket === undefined ? inNamespace : undefined);
}

/** Version of the format and semantics of entries and snapshots. Changes when older nodes would compute different replies. */
const LAYOUT = 3;

/** The stream counts as a single lease server, however many NATS servers replicate it. */
const SERVER_INDEX = 0;

class JetstreamLeaseStore implements LeaseStore {
  readonly kind = "jetstream";
  readonly servers: readonly string[];
  readonly settings: LeaseSettings;
  readonly inNamespace: LeaseStore["inNamespace"];
  readonly #jetstream: JetstreamLeasesSettings;

  constructor(settings: JetstreamLeasesSettings, inNamespace?: LeaseStore["inNamespace"]) {
    this.inNamespace = inNamespace;
    this.#jetstream = settings;
    this.settings = settings.lease;
    this.servers = [`JetStream ${settings.bucket}`];
  }

  open(options: LeaseOpenOptions): LeaseLinks {
    const { lease } = this.#jetstream;
    const { clockRateBound, ttlMs } = lease;
    const clock = measureStalls(options.clock);
    const link = new JetstreamLink(
      {
        jetstream: this.#jetstream,
        configuration: JSON.stringify({ layout: LAYOUT, ttlMs, clockRateBound }),
        nonce: randomId(options.random),
        silentMs: Math.min(SILENCE_TIMEOUT_MS.max, Math.max(SILENCE_TIMEOUT_MS.min, ttlMs / 3)),
      },
      { ...options, clock },
      handlersOf(SERVER_INDEX, options),
    );
    let closing: Promise<void> | undefined;
    return {
      send(server, id, request) {
        if (server === SERVER_INDEX) link.send(id, request);
      },
      close() {
        clock.stop();
        closing ??= link.close();
        return closing;
      },
    };
  }
}
