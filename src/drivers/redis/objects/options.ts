import type { ConnectionOptions } from "node:tls";
import { z } from "zod";
import { checkBusOptions } from "../../../clients/options.ts";
import { InvalidArgumentError } from "../../../kernel/errors/errors.ts";
import { hasMethod, isRecord } from "../../../kernel/validation/unknown-fields.ts";
import { readRedisAddress } from "../client/address.ts";
import { OwnConnection, type RedisAccess, type RedisClient, UserClient } from "./access.ts";

/** The options of `redisObjects`. */
export interface RedisObjectsOptions {
  /**
   * Part of every key: `rollcall:objects:{<namespace>/<type>}:…`. Clusters that share a server each need their own namespace. 1
   * to 64 letters, digits, dots, dashes and underscores. Default `default`.
   */
  readonly namespace?: string | undefined;
  /**
   * How many replicas must have a state before it counts as saved: a whole number from 0 to 10. This makes it unlikely that a
   * failover loses acknowledged saves. Requires a URL rather than a client. Default 0.
   */
  readonly replicas?: number | undefined;
  /** Passed to `tls.connect` for a `rediss://` server, for example to set your own certificate authority or a client certificate. */
  readonly tls?: ConnectionOptions | undefined;
}

export interface RedisObjectsSettings {
  readonly access: RedisAccess;
  readonly namespace: string;
  readonly replicas: number;
}

const FUNCTION_NAME = "redisObjects";
const MAX_REPLICAS = 10;
const EXPECTED_SERVER = 'a URL such as "redis://:password@host:6379", or a client of ioredis';

const EXPECTED = {
  namespace: "1 to 64 letters, digits, dots, dashes and underscores",
  replicas: `a whole number from 0 to ${MAX_REPLICAS}`,
  tls: "an object with options of node:tls",
};

const schema: z.ZodType<RedisObjectsOptions> = z.strictObject({
  namespace: z
    .string()
    .regex(/^[A-Za-z0-9._-]{1,64}$/)
    .optional(),
  replicas: z.int().min(0).max(MAX_REPLICAS).optional(),
  tls: z.custom<ConnectionOptions>(isRecord).optional(),
});

/** @throws InvalidArgumentError if the server or an option is invalid */
export function checkRedisObjects(server: unknown, input: unknown): RedisObjectsSettings {
  const {
    namespace = "default",
    replicas = 0,
    tls,
  } = checkBusOptions(FUNCTION_NAME, schema, input, EXPECTED);
  return { access: accessTo(server, { replicas, tls }), namespace, replicas };
}

function accessTo(server: unknown, { replicas, tls }: RedisObjectsOptions): RedisAccess {
  if (typeof server !== "string") {
    if (!hasMethod(server, "pipeline"))
      throw new InvalidArgumentError(`${FUNCTION_NAME}.server`, "(hidden)", EXPECTED_SERVER);
    // A user's client may reconnect between a write and its `WAIT`, which would then give a wrong answer.
    if (replicas !== 0) throw onlyWithUrl("replicas");
    if (tls !== undefined) throw onlyWithUrl("tls");
    return new UserClient(server as unknown as RedisClient);
  }
  const address = readRedisAddress(server);
  if ("wrong" in address) {
    const message = `${FUNCTION_NAME}.server is not a valid Redis URL. ${address.wrong}`;
    throw new InvalidArgumentError(`${FUNCTION_NAME}.server`, "(hidden)", EXPECTED_SERVER, message);
  }
  if (tls !== undefined && !address.tls) {
    const message = `${FUNCTION_NAME}.tls has no effect, because the URL does not start with rediss://.`;
    throw new InvalidArgumentError(`${FUNCTION_NAME}.tls`, "(hidden)", "left out", message);
  }
  return new OwnConnection(address, tls);
}

function onlyWithUrl(option: string): InvalidArgumentError {
  const message = `${FUNCTION_NAME}.${option} only works with a URL. A client has settings of its own.`;
  return new InvalidArgumentError(`${FUNCTION_NAME}.${option}`, "(hidden)", "left out", message);
}
