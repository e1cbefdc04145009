import type { PostgresServer } from "../../test/support/servers/postgres-server.ts";
import { RedisServer } from "../../test/support/servers/redis-server.ts";

/** @returns its URL */
export async function createDatabase(server: PostgresServer, name: string): Promise<string> {
  await server.ask(`CREATE DATABASE "${name}"`);
  return new URL(name, server.url).href;
}

/** The lease servers of all contests that need some. Who has run for a while gives out leases at once. */
export class RedisServers implements AsyncDisposable {
  readonly #servers: readonly RedisServer[];

  private constructor(servers: readonly RedisServer[]) {
    this.#servers = servers;
  }

  static async start(count: number): Promise<RedisServers> {
    const servers: RedisServer[] = [];
    try {
      while (servers.length < count) servers.push(await RedisServer.start());
    } catch (error) {
      await new RedisServers(servers)[Symbol.asyncDispose]();
      throw error;
    }
    return new RedisServers(servers);
  }

  get urls(): readonly string[] {
    return this.#servers.map((server) => server.url);
  }

  get pids(): readonly number[] {
    return this.#servers.flatMap((server) => server.pid ?? []);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#servers.map((server) => server[Symbol.asyncDispose]()));
  }
}
