import type { LeaseStore } from "../../lease/port.ts";
import { checkJetstreamLeases, type JetstreamLeasesOptions } from "./options.ts";
import { JetstreamLeaseStore } from "./store.ts";

/**
 * Creates a lease store that uses a NATS JetStream stream. Use it if you have a NATS cluster and no Redis. The stream is
 * replicated, so Rollcall treats it as a single lease server. `docs/jetstream.md` describes its assumptions and limits.
 *
 * This call does not connect. If the servers are unreachable or unsuitable, the node logs a warning and retries forever.
 *
 * @throws InvalidArgumentError if an option is invalid. The message names the option and never contains a password.
 */
export function jetstreamLeases(options: JetstreamLeasesOptions = {}): LeaseStore {
  const settings = checkJetstreamLeases(options);
  const inNamespace = (bucket: string) => jetstreamLeases({ ...options, bucket });
  return new JetstreamLeaseStore(settings, options.bucket === undefined ? inNamespace : undefined);
}
