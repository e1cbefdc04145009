import type { ConnectionOptions } from "node:tls";
import { z } from "zod";
import { checkBusOptions } from "../../../clients/options.ts";
import { HIDDEN } from "../../../kernel/errors/describe-value.ts";
import { InvalidArgumentError } from "../../../kernel/errors/errors.ts";
import { isRecord } from "../../../kernel/validation/unknown-fields.ts";
import { MAX_SERVERS } from "../../../lease/limits.ts";
import { EXPECTED_LEASE_OPTIONS, LEASE_OPTIONS, leaseSettingsOf } from "../../../lease/options.ts";
import { type RedisAddress, readRedisAddress } from "../client/address.ts";

/**
 * Options of `redisLeases`. All nodes that share the servers must use the same values, except for `tls` and
 * `acceptReplicas`. A node that differs is refused.
 */
export interface RedisLeasesOptions {
  /** How long a server keeps a session that is not renewed: a whole number of milliseconds, 50 to 600,000. Default 10,000. */
  readonly ttlMs?: number | undefined;
  /** Maximum difference between the clock rates of two machines: 0.01 is one percent. 0 to 0.2. Default 0.01. */
  readonly clockRateBound?: number | undefined;
  /**
   * How far a server's wall clock may jump ahead unnoticed during one `ttlMs`: a whole number of milliseconds, less than about
   * half of `ttlMs`. Redis expires sessions by its wall clock. Default 250.
   *
   * A holder treats its lease as this much shorter. A longer jump usually causes a guard period, but a forward jump under half of
   * `ttlMs` goes unnoticed. So set the clock before Redis starts, and with `chronyd`, use `makestep` only at boot.
   */
  readonly serverStepMs?: number | undefined;
  /**
   * Part of every key: `rollcall:{<namespace>}:…`. Clusters with the same namespace share their strict names. 1 to 64 letters,
   * digits, dots, dashes and underscores. Default: `ROLLCALL_LEASE_NAMESPACE`, or else the cluster's name.
   */
  readonly namespace?: string | undefined;
  /**
   * Uses servers that have replicas, as most hosted ones do. A failover, even a planned one, can then give a strict name two
   * holders. Default false: such a server is refused.
   */
  readonly acceptReplicas?: boolean | undefined;
  /** Passed to `tls.connect` for `rediss://` servers. Use it for a private certificate authority or a client certificate. */
  readonly tls?: ConnectionOptions | undefined;
}

export type RedisLeasesSettings = Readonly<ReturnType<typeof checkRedisLeases>>;

const FUNCTION_NAME = "redisLeases";
const DEFAULT_NAMESPACE = "default";
const EXPECTED_SERVERS = `an odd number of servers (up to ${MAX_SERVERS}), such as "redis://127.0.0.1:6379"`;

const EXPECTED = {
  ...EXPECTED_LEASE_OPTIONS,
  acceptReplicas: "true or false",
  tls: "an object with options of node:tls",
};

const schema: z.ZodType<RedisLeasesOptions> = z.strictObject({
  ...LEASE_OPTIONS,
  acceptReplicas: z.boolean().optional(),
  tls: z.custom<ConnectionOptions>(isRecord).optional(),
});

/** @throws InvalidArgumentError for the first invalid server or option */
export function checkRedisLeases(servers: unknown, input: unknown) {
  const addresses = checkServers(servers);
  const {
    tls,
    namespace = DEFAULT_NAMESPACE,
    ...given
  } = checkBusOptions(FUNCTION_NAME, schema, input, EXPECTED);
  const lease = leaseSettingsOf(given);
  if (tls !== undefined && !addresses.some((address) => address.tls)) {
    const message = `${FUNCTION_NAME}.tls has no effect, because no server starts with rediss://.`;
    throw new InvalidArgumentError(`${FUNCTION_NAME}.tls`, "(hidden)", "left out", message);
  }
  return { addresses, lease, namespace, tls, acceptReplicas: given.acceptReplicas ?? false };
}

function checkServers(input: unknown): readonly RedisAddress[] {
  const texts: unknown = typeof input === "string" ? [input] : input;
  const path = `${FUNCTION_NAME}.servers`;
  if (!Array.isArray(texts)) throw new InvalidArgumentError(path, "(hidden)", EXPECTED_SERVERS);
  const addresses = texts.map((text: unknown, index) => {
    const address = typeof text === "string" ? readRedisAddress(text) : { wrong: "It must be a string." };
    if (!("wrong" in address)) return address;
    const itemPath = `${path}[${index}]`;
    const message = `${itemPath} is not a valid Redis URL. ${address.wrong}`;
    throw new InvalidArgumentError(
      itemPath,
      HIDDEN,
      'a server such as "redis://:password@host:6379"',
      message,
    );
  });
  const displayValue = addresses.map(({ text }) => text);
  const duplicate = addresses.find(
    ({ key }, index) => addresses.findIndex((other) => other.key === key) !== index,
  );
  if (duplicate !== undefined)
    throw new InvalidArgumentError(
      path,
      displayValue,
      "a list without duplicates",
      `${path} contains ${duplicate.text} twice.`,
    );
  if (addresses.length % 2 === 0 || addresses.length > MAX_SERVERS)
    throw new InvalidArgumentError(path, displayValue, EXPECTED_SERVERS);
  return addresses;
}
