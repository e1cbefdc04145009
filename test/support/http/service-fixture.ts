import { type Service, type ServiceOptions, startService } from "../../../src/http.ts";
import { type ClusterNode, type NodeOptions, natsBus, startNode } from "../../../src/index.ts";
import { NatsServer } from "../servers/nats-server.ts";
import { HttpClient } from "./http-client.ts";

export interface Served {
  readonly node: ClusterNode;
  readonly service: Service;
  readonly client: HttpClient;
}

/** In-process nodes on one real nats-server, each with its own HTTP service. It needs no token, unless the options say so. */
export class ServiceFixture implements AsyncDisposable {
  readonly nats: NatsServer;
  readonly #served: Served[] = [];

  private constructor(nats: NatsServer) {
    this.nats = nats;
  }

  static async start(): Promise<ServiceFixture> {
    return new ServiceFixture(await NatsServer.start());
  }

  async serve(options: ServiceOptions = {}, nodeOptions: Partial<NodeOptions> = {}): Promise<Served> {
    const bus = natsBus({ servers: this.nats.url });
    const node = await startNode({ cluster: "stage", bus, ...nodeOptions });
    const service = await startService(node, { port: 0, tokens: false, ...options });
    const served = { node, service, client: new HttpClient(service.url) };
    this.#served.push(served);
    return served;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { node, service } of this.#served) {
      await service.close({ deadlineMs: 100 });
      await node.stop();
    }
    await this.nats[Symbol.asyncDispose]();
  }
}
