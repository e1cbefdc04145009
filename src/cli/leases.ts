import { EMBEDDED_TTL_MS } from "../api/inside.ts";
import { type LeaseKind, leasesOf } from "../api/lease-variables.ts";
import type { LeaseStore } from "../index.ts";
import type { Environment } from "./environment.ts";
import { CommandError, EXIT } from "./exit-codes.ts";

/** Returns the kind of lease store for strict names. Undefined means that the host of the embedded bus keeps the leases. */
export function leaseKindOf({ leases, nats }: Environment): LeaseKind | undefined {
  return leases ?? (nats === undefined ? undefined : "jetstream");
}

/**
 * Opens the lease store that the environment configures.
 *
 * @param need `true`: the command requires a store. `undefined`: open one only if it is configured explicitly; `NATS_URL` alone
 *   does not opt in to JetStream
 */
export async function openLeases(
  environment: Environment,
  need: boolean | "listing" | undefined,
): Promise<LeaseStore | undefined> {
  if (need === "listing") {
    // A listing asks only the nodes. It must not connect, because the first node on a lease server fixes the settings for all.
    const store = await openLeases(environment, true);
    return store && Object.assign(store, { opensLate: true });
  }
  const kind = need === true ? leaseKindOf(environment) : environment.leases;
  if (need === false || kind === undefined) return undefined;
  try {
    // Imported lazily, because only Redis users have installed its package.
    return leasesOf(
      environment,
      kind === "redis" ? await import("../redis.ts") : await import("../jetstream.ts"),
    );
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ERR_MODULE_NOT_FOUND" || kind !== "redis") throw error;
    throw new CommandError(EXIT.usage, "REDIS_URLS needs the package ioredis. Run npm install ioredis.", {
      cause: error,
    });
  }
}

/** The stores' default TTLs, used if the environment sets none. */
const DEFAULT_TTL_MS: Readonly<Record<LeaseKind, number>> = { redis: 10_000, jetstream: 30_000 };

/** Returns the lease TTL: how long a strict name stays held after its holder stops renewing it. */
export function leaseTtlOf(environment: Environment): number {
  const kind = leaseKindOf(environment);
  return kind === undefined ? EMBEDDED_TTL_MS : (environment.leaseTtlMs ?? DEFAULT_TTL_MS[kind]);
}
