import { once } from "node:events";
import { createServer, type IncomingMessage, request, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { pipeline } from "node:stream";

/** A load balancer without sticky sessions: each HTTP request goes to the next port. */
export class RoundRobinProxy implements AsyncDisposable {
  /** The ports in rotation, with the next one first. */
  readonly ports = new Set<number>();
  readonly forwarded: { readonly port: number; readonly asked: IncomingMessage }[] = [];
  readonly #server = createServer((asked, answer) => this.#forward(asked, answer));

  /** Resolves with the proxy's URL. */
  async listen(): Promise<string> {
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const closed = once(this.#server.close(), "close");
    this.#server.closeAllConnections();
    await closed;
  }

  #forward(asked: IncomingMessage, answer: ServerResponse): void {
    const [port] = this.ports;
    if (port === undefined) throw new Error("The proxy has no port.");
    this.ports.delete(port);
    this.ports.add(port);
    this.forwarded.push({ port, asked });
    const { headers, method, url: path } = asked;
    const upstream = request({ host: "127.0.0.1", port, path, method, headers, agent: false }, (answered) => {
      pipeline(answered, answer.writeHead(answered.statusCode ?? 502, answered.headers), () => undefined);
    });
    answer.on("close", () => upstream.destroy());
    asked.pipe(upstream.on("error", () => answer.destroy()));
  }
}
