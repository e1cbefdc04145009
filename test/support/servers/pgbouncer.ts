// Needs: pgbouncer

import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Client } from "pg";
import type { PostgresServer } from "./postgres-server.ts";
import { placeFor, ServerProcess } from "./server-process.ts";

/** A real PgBouncer in transaction mode, on a loopback port. */
export class PgBouncer extends ServerProcess {
  static async start(postgres: Pick<PostgresServer, "port">): Promise<PgBouncer> {
    const server = new PgBouncer(await placeFor("pgbouncer"));
    await writeFile(join(server.directory, "users"), '"rollcall" ""\n');
    return server.begin(`postgres = host=127.0.0.1 port=${postgres.port}`);
  }

  get url(): string {
    return `postgres://rollcall@127.0.0.1:${this.port}/postgres`;
  }

  protected override command(configFile: string): readonly [string, ...string[]] {
    // It refuses to run as root.
    return ["pgbouncer", ...(process.getuid?.() === 0 ? ["--user=nobody"] : []), configFile];
  }

  protected override configuration(databases: string): readonly string[] {
    return [
      "[pgbouncer]",
      "listen_addr = 127.0.0.1",
      `listen_port = ${this.port}`,
      "unix_socket_dir =",
      "auth_type = trust",
      `auth_file = ${join(this.directory, "users")}`,
      "pool_mode = transaction",
      // Fewer sessions than clients, taken in turn, so that a client's statements run in different ones.
      "default_pool_size = 3",
      "server_round_robin = 1",
      // The default of 15 s would outlast the outages of a test.
      "server_login_retry = 0.2",
      "[databases]",
      databases,
    ];
  }

  protected override async answers(): Promise<boolean> {
    const client = new Client({ connectionString: this.url }).on("error", () => undefined);
    try {
      await client.connect();
      return true;
    } catch {
      return false;
    } finally {
      await client.end();
    }
  }
}
