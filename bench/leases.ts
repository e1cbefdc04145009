import type { LeaseStore, Logger } from "../src/index.ts";
import { redisLeases } from "../src/redis.ts";

/** @param namespace contests share the servers, and nothing else */
export function leasesOn(redisUrls: readonly string[], namespace: string): LeaseStore {
  return redisLeases(redisUrls, { namespace });
}

/** Of nodes that begin with their lease servers, and so are told that these are too new. */
export const patientLogger: Logger = {
  debug() {},
  info() {},
  warn(details, message) {
    // The benchmarks run JetStream on one server on purpose.
    if ("warning" in details && String(details.warning).includes("only one NATS server")) return;
    if (!message.startsWith("Strict names are not available yet")) console.error(message, details);
  },
  error: (details, message) => console.error(message, details),
};
