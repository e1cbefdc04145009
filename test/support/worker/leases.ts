import pg from "pg";
import type { LeaseStore } from "../../../src/index.ts";
import { type JetstreamLeasesOptions, jetstreamLeases } from "../../../src/jetstream.ts";
import { type PostgresLeasesOptions, postgresLeases } from "../../../src/postgres.ts";
import { type RedisLeasesOptions, redisLeases } from "../../../src/redis.ts";

const RETRY_MS = 100;

/** The lease store's configuration as plain data, so that it can be sent to a worker process. */
export type LeasesSetup =
  | { readonly kind: "redis"; readonly servers: readonly string[]; readonly options?: RedisLeasesOptions }
  | { readonly kind: "jetstream"; readonly options: JetstreamLeasesOptions }
  | {
      readonly kind: "postgres";
      readonly url: string;
      /** Passes a `Pool` whose connections the program has all taken. */
      readonly hasFullPool?: boolean;
      readonly options: PostgresLeasesOptions;
    };

export function leasesOf(setup: LeasesSetup): LeaseStore {
  switch (setup.kind) {
    case "redis":
      return redisLeases(setup.servers, setup.options);
    case "jetstream":
      return jetstreamLeases(setup.options);
    case "postgres":
      return postgresLeases(setup.hasFullPool === true ? fullPool(setup.url) : setup.url, setup.options);
  }
}

function fullPool(connectionString: string): pg.Pool {
  const pool = new pg.Pool({ connectionString, max: 1 });
  // The client is never released, so it keeps its place even after the server has closed it. A `connect` listener would also
  // guard the driver's connections, and so hide a fault.
  const take = (): void =>
    pool.connect((_error, client) =>
      client === undefined ? setTimeout(take, RETRY_MS) : client.on("error", () => undefined),
    );
  take();
  return pool;
}
