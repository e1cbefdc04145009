// Needs: nats-server

import { join } from "node:path";
import { freePort } from "../network/free-port.ts";
import { TcpProxy } from "../network/tcp-proxy.ts";
import { firstResponse, placeFor, type ServerPlace, ServerProcess } from "./server-process.ts";

export interface NatsServerOptions {
  /** Extra lines for the server's configuration file. */
  readonly config?: string;
  readonly port?: number;
  /** Enables JetStream with file storage in the server's directory, so that data survives a restart. */
  readonly jetstream?: boolean;
}

/** A real nats-server on a loopback port. `signal("SIGHUP")` reloads its configuration. */
export class NatsServer extends ServerProcess {
  readonly #jetstream: boolean;

  private constructor(place: ServerPlace, jetstream: boolean) {
    super(place);
    this.#jetstream = jetstream;
  }

  static async start(options: NatsServerOptions = {}): Promise<NatsServer> {
    const place = await placeFor("nats", options.port);
    return new NatsServer(place, options.jetstream === true).begin(options.config);
  }

  get url(): string {
    return `nats://127.0.0.1:${this.port}`;
  }

  protected override command(configFile: string): readonly [string, ...string[]] {
    return ["nats-server", "-c", configFile];
  }

  protected override configuration(config: string): readonly string[] {
    const store = join(this.directory, "jetstream");
    const jetstream = this.#jetstream ? [`jetstream { store_dir: "${store}" }`] : [];
    return [`listen: 127.0.0.1:${this.port}`, ...jetstream, config];
  }

  protected override async answers(): Promise<boolean> {
    return (await firstResponse(this.port)) !== undefined;
  }
}

export interface NatsCluster extends AsyncDisposable {
  readonly servers: readonly NatsServer[];
  /**
   * Cuts every route between two servers, given by index. With `stall`, traffic stops but the connections stay open.
   * Requires `proxied`.
   */
  cut(left: number, right: number, how?: "reset" | "stall"): void;
  heal(left: number, right: number): void;
}

/**
 * Starts a NATS cluster on loopback ports. With `proxied`, each route goes through its own proxy, which tests can cut.
 * The servers then advertise an unused address, because they would otherwise learn the real ports by gossip and bypass
 * the proxies.
 */
export async function startNatsCluster(options: {
  size: number;
  proxied?: boolean;
  jetstream?: boolean;
  config?: string;
}): Promise<NatsCluster> {
  const { size } = options;
  const clusterPorts = await Promise.all(Array.from({ length: size }, () => freePort()));
  const nowhere = await freePort();
  const proxies = new Map<string, TcpProxy>();
  const servers: NatsServer[] = [];
  const cluster: NatsCluster = {
    servers,
    cut: (left, right, how = "reset") => {
      for (const proxy of between(left, right)) how === "reset" ? proxy.cut() : proxy.stall();
    },
    heal: (left, right) => {
      for (const proxy of between(left, right)) proxy.heal();
    },
    [Symbol.asyncDispose]: async () => {
      await Promise.all(servers.map((server) => server[Symbol.asyncDispose]()));
      await Promise.all([...proxies.values()].map((proxy) => proxy[Symbol.asyncDispose]()));
    },
  };
  const between = (left: number, right: number): readonly TcpProxy[] =>
    [proxies.get(`${left}>${right}`), proxies.get(`${right}>${left}`)].filter((proxy) => proxy !== undefined);
  try {
    for (let index = 0; index < size; index += 1) {
      const routes: number[] = [];
      for (const [other, clusterPort] of clusterPorts.entries()) {
        if (other === index) continue;
        if (options.proxied !== true) routes.push(clusterPort);
        else {
          const proxy = await TcpProxy.start(clusterPort);
          proxies.set(`${index}>${other}`, proxy);
          routes.push(proxy.port);
        }
      }
      const advertise = options.proxied === true ? `advertise: "127.0.0.1:${nowhere}"` : "";
      servers.push(
        await NatsServer.start({
          jetstream: options.jetstream === true,
          config: `server_name: s${index}
cluster { name: test, listen: 127.0.0.1:${clusterPorts[index]}, no_advertise: true, ${advertise}
  routes: [${routes.map((port) => `"nats://127.0.0.1:${port}"`).join(", ")}] }
${options.config ?? ""}`,
        }),
      );
    }
    return cluster;
  } catch (error) {
    await cluster[Symbol.asyncDispose]();
    throw error;
  }
}
