// Needs: redis-server

import { Redis } from "ioredis";
import { firstResponse, placeFor, type ServerPlace, ServerProcess } from "./server-process.ts";

export interface RedisServerOptions {
  /** Extra lines for the server's configuration file. The last line for a setting wins. */
  readonly config?: string;
  readonly port?: number;
  /** The password that `ask` uses, if the configuration requires one. */
  readonly password?: string;
}

/** One real redis-server on a loopback port, which keeps nothing on disk unless it is configured to. */
export class RedisServer extends ServerProcess {
  readonly #password: string | undefined;

  protected constructor(place: ServerPlace, password: string | undefined) {
    super(place);
    this.#password = password;
  }

  static async start(options: RedisServerOptions = {}): Promise<RedisServer> {
    const server = new RedisServer(await placeFor("redis", options.port), options.password);
    return server.begin(options.config);
  }

  /** Starts a server that has each write on disk before it answers, as `redisObjects` demands. */
  static forObjects(): Promise<RedisServer> {
    return RedisServer.start({ config: "appendonly yes\nappendfsync always" });
  }

  get url(): string {
    return `redis://127.0.0.1:${this.port}`;
  }

  /** Runs one Redis command on a new connection. */
  async ask(command: string, ...args: readonly string[]): Promise<unknown> {
    const client = new Redis({
      host: "127.0.0.1",
      port: this.port,
      protocol: 2,
      retryStrategy: () => null,
      ...(this.#password === undefined ? {} : { password: this.#password }),
    });
    client.on("error", () => undefined);
    try {
      return await client.call(command, ...args);
    } finally {
      client.disconnect();
    }
  }

  protected override command(configFile: string): readonly [string, ...string[]] {
    return ["redis-server", configFile];
  }

  protected override configuration(config: string): readonly string[] {
    return [
      "bind 127.0.0.1",
      `port ${this.port}`,
      `dir ${this.directory}`,
      'save ""',
      "appendonly no",
      config,
    ];
  }

  /** An authentication error also shows that Redis is ready. A LOADING error does not. */
  protected override async answers(): Promise<boolean> {
    const word = await firstResponse(this.port, "PING\r\n");
    return word !== undefined && !word.startsWith("-LOADING");
  }
}
