import { EMBEDDED_TTL_MS } from "../api/inside.ts";
import { InvalidArgumentError, type LeaseStore } from "../index.ts";
import { invalidSetting } from "../kernel/errors.ts";
import type { Environment, LeaseKind } from "./environment.ts";
import { CommandError, EXIT } from "./exit-codes.ts";

/** Returns the kind of lease store for strict names. Undefined means that the host of the embedded bus keeps the leases. */
export function leaseKindOf(environment: Environment): LeaseKind | undefined {
  const { leases, nats, redis } = environment;
  if (leases !== undefined) return leases;
  if (redis !== undefined) return "redis";
  return nats === undefined ? undefined : "jetstream";
}

/**
 * Opens the lease store that the environment configures.
 *
 * @param need `true`: the command requires a store. `undefined`: open one only if it is configured explicitly; `NATS_URL` alone
 *   does not opt in to JetStream
 */
export async function openLeases(
  environment: Environment,
  need: boolean | undefined,
): Promise<LeaseStore | undefined> {
  const isSetUp = environment.leases !== undefined || environment.redis !== undefined;
  if (need === false || (need === undefined && !isSetUp)) return undefined;
  const kind = leaseKindOf(environment);
  if (kind === undefined) return undefined;
  try {
    return kind === "redis" ? await openRedis(environment) : await openJetstream(environment);
  } catch (error) {
    throw toCommandError(error, environment, kind);
  }
}

async function openRedis({ leaseNamespace, leaseTtlMs, redis }: Environment): Promise<LeaseStore> {
  // Imported lazily, because only Redis users have installed its package.
  const { redisLeases } = await import("../redis.ts");
  return redisLeases(redis ?? [], { ttlMs: leaseTtlMs, namespace: leaseNamespace });
}

async function openJetstream(environment: Environment): Promise<LeaseStore> {
  const { jetstreamLeases } = await import("../jetstream.ts");
  return jetstreamLeases({
    servers: environment.nats,
    credentialsFile: environment.natsCredentials,
    ttlMs: environment.leaseTtlMs,
    bucket: environment.leaseNamespace,
    replicas: environment.leaseReplicas,
    maxBytes: environment.leaseMaxBytes,
  });
}

const VARIABLE_BY_OPTION = [
  [/\.namespace$|\.bucket$/, "ROLLCALL_LEASE_NAMESPACE"],
  [/^redisLeases\.servers/, "REDIS_URLS"],
  [/\.credentialsFile$/, "NATS_CREDS"],
  [/ttlMs$|serverStepMs$/, "ROLLCALL_LEASE_TTL_MS"],
] as const;

/** Rewrites the library's errors about options to name the corresponding environment variables. */
function toCommandError(error: unknown, environment: Environment, kind: LeaseKind): unknown {
  if ((error as NodeJS.ErrnoException).code === "ERR_MODULE_NOT_FOUND" && kind === "redis") {
    return new CommandError(EXIT.usage, "REDIS_URLS needs the package ioredis. Run npm install ioredis.", {
      cause: error,
    });
  }
  if (!(error instanceof InvalidArgumentError)) return error;
  const variable = VARIABLE_BY_OPTION.find(([path]) => path.test(error.path))?.[1];
  if (variable === undefined) return error;
  const value = variable === "ROLLCALL_LEASE_TTL_MS" ? environment.leaseTtlMs : error.value;
  return invalidSetting(variable, value, error.expected);
}

/** The stores' default TTLs, used if the environment sets none. */
const DEFAULT_TTL_MS: Readonly<Record<LeaseKind, number>> = { redis: 10_000, jetstream: 30_000 };

/** Returns the lease TTL: how long a strict name stays held after its holder stops renewing it. */
export function leaseTtlOf(environment: Environment): number {
  const kind = leaseKindOf(environment);
  return kind === undefined ? EMBEDDED_TTL_MS : (environment.leaseTtlMs ?? DEFAULT_TTL_MS[kind]);
}
