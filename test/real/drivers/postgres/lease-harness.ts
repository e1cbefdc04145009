import { Pool } from "pg";
import { postgresLeases } from "../../../../src/drivers/postgres/leases.ts";
import type { LeaseHarness } from "../../../contract/lease.contract.ts";
import { pause } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";

let namespaces = 0;

export async function harness(port: number, ttlMs: number): Promise<LeaseHarness> {
  const proxy = await TcpProxy.start(port);
  const pool = new Pool({ host: "127.0.0.1", port: proxy.port, user: "rollcall", database: "postgres" });
  namespaces += 1;
  const options = { namespace: `contract-${namespaces}`, ttlMs };
  return {
    store: postgresLeases(pool, options),
    misconfiguredStore: postgresLeases(pool, { ...options, clockRateBound: 0.02 }),
    pass: pause,
    cut: () => proxy.cut(),
    heal: () => proxy.heal(),
    async [Symbol.asyncDispose]() {
      await pool.end();
      await proxy[Symbol.asyncDispose]();
    },
  };
}
