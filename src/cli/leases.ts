import { EMBEDDED_TTL_MS } from "../api/inside.ts";
import { type LeaseKind, leasesOf } from "../api/lease-variables.ts";
import type { LeaseStore, StrictHolder, StrictNames } from "../index.ts";
import type { Environment } from "./environment.ts";
import { CommandError, EXIT } from "./exit-codes.ts";

/** How long a node that hangs can delay the report that a strict name is free. */
const CONFIRM_MS = 1_000;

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
    // Imported lazily, because users install only the package of their own kind of server.
    if (kind === "redis") return leasesOf(environment, await import("../redis.ts"));
    if (kind === "postgres") return leasesOf(environment, await import("../postgres.ts"));
    return leasesOf(environment, await import("../jetstream.ts"));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ERR_MODULE_NOT_FOUND" || kind === "jetstream") throw error;
    const [setting, name] = kind === "redis" ? ["REDIS_URLS", "ioredis"] : ["ROLLCALL_LEASES=postgres", "pg"];
    throw new CommandError(EXIT.usage, `${setting} needs the package ${name}. Run npm install ${name}.`, {
      cause: error,
    });
  }
}

/**
 * Looks up a strict name. An operator's shell often lacks the program's lease variables, so the nodes must confirm that it is free.
 *
 * @throws CommandError if a node holds the name on other lease servers
 */
export async function lookUpStrict(
  names: StrictNames,
  name: string,
  signal: AbortSignal,
): Promise<StrictHolder | undefined> {
  const reported = async () =>
    (await names.list({ prefix: name }, { signal, timeoutMs: CONFIRM_MS })).holders.get(name);
  const found = await names.lookup(name, { signal });
  const before = found === undefined ? await reported() : undefined;
  if (before === undefined) return found;
  // The same servers must show a lease that is held both before and after a lookup.
  const holder = await names.lookup(name, { signal });
  if (holder !== undefined || (await reported())?.token !== before.token) return holder;
  throw new CommandError(
    EXIT.usage,
    `${before.pid} holds the name ${JSON.stringify(name)} on other lease servers. Set ROLLCALL_LEASES, REDIS_URLS, DATABASE_URL and ROLLCALL_LEASE_NAMESPACE as for that node.`,
  );
}

/** The stores' default TTLs, used if the environment sets none. */
const DEFAULT_TTL_MS = { redis: 10_000, jetstream: 30_000, postgres: 10_000 };

/** Returns the lease TTL: how long a strict name stays held after its holder stops renewing it. */
export function leaseTtlOf(environment: Environment): number {
  const kind = leaseKindOf(environment);
  return kind === undefined ? EMBEDDED_TTL_MS : (environment.leaseTtlMs ?? DEFAULT_TTL_MS[kind]);
}
