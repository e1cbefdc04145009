import type { ConnectionOptions } from "node:tls";
import { z } from "zod";
import { checkBusOptions } from "../../../clients/options.ts";
import { InvalidArgumentError } from "../../../kernel/errors/errors.ts";
import { hasMethod, isRecord } from "../../../kernel/validation/unknown-fields.ts";
import { readRedisAddress } from "../client/address.ts";
import { OwnConnection, type RedisAccess } from "./access.ts";
import { DuplicateClient, type RedisClient } from "./duplicate.ts";
import { KeyPrefix } from "./key-prefix.ts";

/** The options of `redisObjects`. */
export interface RedisObjectsOptions {
  /**
   * Part of every key: `rollcall:objects:{<namespace>/<type>}:…`. Clusters that share a server each need their own namespace. 1
   * to 64 letters, digits, dots, dashes and underscores. Default `default`.
   */
  readonly namespace?: string | undefined;
  /**
   * How many replicas must have a state before it counts as saved, even if fewer are connected: a whole number from 0 to 10. With 0,
   * the default, a save waits for one replica while any is connected.
   */
  readonly replicas?: number | undefined;
  /**
   * Accepts a server without `appendonly yes` and `appendfsync always`, and waits only for the `replicas` that you ask for. A restart
   * or failover then loses confirmed saves. Default false.
   */
  readonly mayLoseStates?: boolean | undefined;
  /** Passed to `tls.connect` for a `rediss://` server, for example to set your own certificate authority or a client certificate. */
  readonly tls?: ConnectionOptions | undefined;
}

export type RedisObjectsSettings = Readonly<ReturnType<typeof checkRedisObjects>>;

const FUNCTION_NAME = "redisObjects";
const MAX_REPLICAS = 10;
const EXPECTED_SERVER = 'a URL such as "redis://:password@host:6379", or a client of ioredis';

const EXPECTED = {
  namespace: "1 to 64 letters, digits, dots, dashes and underscores",
  replicas: `a whole number from 0 to ${MAX_REPLICAS}`,
  mayLoseStates: "true or false",
  tls: "an object with options of node:tls",
};

const schema: z.ZodType<RedisObjectsOptions> = z.strictObject({
  namespace: z
    .string()
    .regex(/^[A-Za-z0-9._-]{1,64}$/)
    .optional(),
  replicas: z.int().min(0).max(MAX_REPLICAS).optional(),
  mayLoseStates: z.boolean().optional(),
  tls: z.custom<ConnectionOptions>(isRecord).optional(),
});

/** @throws InvalidArgumentError if the server or an option is invalid */
export function checkRedisObjects(server: unknown, input: unknown) {
  const {
    namespace = "default",
    replicas = 0,
    mayLoseStates = false,
    tls,
  } = checkBusOptions(FUNCTION_NAME, schema, input, EXPECTED);
  const access = accessTo(server, tls);
  return { access, keyPrefix: new KeyPrefix(server), mayLoseStates, namespace, replicas };
}

function accessTo(server: unknown, tls: ConnectionOptions | undefined): RedisAccess {
  if (typeof server !== "string") {
    if (!hasMethod(server, "pipeline") || !hasMethod(server, "duplicate"))
      throw new InvalidArgumentError(`${FUNCTION_NAME}.server`, "(hidden)", EXPECTED_SERVER);
    if (tls !== undefined) throw unusable("tls", "only works with a URL. A client has settings of its own");
    return new DuplicateClient(server as unknown as RedisClient);
  }
  const address = readRedisAddress(server);
  if ("wrong" in address) {
    const message = `${FUNCTION_NAME}.server is not a valid Redis URL. ${address.wrong}`;
    throw new InvalidArgumentError(`${FUNCTION_NAME}.server`, "(hidden)", EXPECTED_SERVER, message);
  }
  if (tls !== undefined && !address.tls)
    throw unusable("tls", "has no effect, because the URL does not start with rediss://");
  return new OwnConnection(address, tls);
}

function unusable(option: string, reason: string): InvalidArgumentError {
  const message = `${FUNCTION_NAME}.${option} ${reason}.`;
  return new InvalidArgumentError(`${FUNCTION_NAME}.${option}`, "(hidden)", "left out", message);
}
