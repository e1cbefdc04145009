import type { LeaseStore } from "../../lease/port.ts";
import { JetstreamLink } from "./link.ts";
import { checkJetstreamLeases, type JetstreamLeasesOptions } from "./options.ts";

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
  return {
    kind: "jetstream",
    servers: [`JetStream ${settings.bucket}`],
    settings: settings.lease,
    namespace: options.bucket,
    inNamespace: options.bucket === undefined ? inNamespace : undefined,
    open: (node) => new JetstreamLink(settings, node),
  };
}
