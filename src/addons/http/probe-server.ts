import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { Registry } from "prom-client";
import type { Logger } from "../../kernel/logging/logger.ts";
import type { Readiness } from "./health.ts";
import { baseUrlOf, type ListenAddress, listen } from "./listen.ts";

/** Enough for any number of orchestrators and scrapers, and too few to use up the program's file descriptors. */
const MAX_CONNECTIONS = 256;
/** How long a client may take to send its request, and how often Node checks that. */
const REQUEST_MS = 5_000;
const CHECK_CLIENTS_MS = 1_000;

const JSON_TYPE = "application/json";
const TEXT_TYPE = "text/plain; charset=utf-8";

type Reply = readonly [status: number, contentType: string, body: string];

/**
 * Serves `/livez`, `/readyz` and `/metrics`, and nothing else. It asks for no token and accepts any `Host`: orchestrators and
 * scrapers address a container by whatever name it has, and no route changes anything or shows names, keys or states.
 */
export class ProbeServer {
  readonly #routes: ReadonlyMap<string, () => Promise<Reply>>;
  readonly #logger: Logger;
  readonly #server: Server;
  #address: ListenAddress;

  constructor(address: ListenAddress, readiness: Readiness, metrics: Registry, logger: Logger) {
    this.#address = address;
    this.#logger = logger;
    this.#routes = new Map<string, () => Promise<Reply>>([
      ["/livez", async () => [200, JSON_TYPE, '{"ok":true}\n']],
      [
        "/readyz",
        async () => {
          const health = await readiness.status();
          return [health.ready ? 200 : 503, JSON_TYPE, `${JSON.stringify(health)}\n`];
        },
      ],
      ["/metrics", async () => [200, metrics.contentType, await metrics.metrics()]],
    ]);
    this.#server = createServer(
      {
        requestTimeout: REQUEST_MS,
        headersTimeout: REQUEST_MS,
        connectionsCheckingInterval: CHECK_CLIENTS_MS,
        requireHostHeader: false,
      },
      (incoming, outgoing) => void this.#serve(incoming, outgoing),
    );
    this.#server.maxConnections = MAX_CONNECTIONS;
  }

  get port(): number {
    return this.#address.port;
  }

  get url(): string {
    return baseUrlOf(this.#address);
  }

  async listen(): Promise<void> {
    this.#address = { ...this.#address, port: await listen(this.#server, this.#address) };
  }

  /** Closes open connections too, because a probe or scrape is simply repeated. */
  close(): Promise<void> {
    return new Promise((resolve) => {
      this.#server.close(() => resolve());
      this.#server.closeAllConnections();
    });
  }

  /** Never rejects. */
  async #serve(incoming: IncomingMessage, outgoing: ServerResponse): Promise<void> {
    const [status, contentType, body] = await this.#replyTo(incoming);
    if (status === 405) outgoing.setHeader("allow", "GET, HEAD");
    outgoing.statusCode = status;
    outgoing.setHeader("content-type", contentType);
    outgoing.setHeader("cache-control", "no-store");
    outgoing.setHeader("x-content-type-options", "nosniff");
    outgoing.end(body);
  }

  async #replyTo({ method, url = "" }: IncomingMessage): Promise<Reply> {
    const [path = ""] = url.split("?", 1);
    const route = this.#routes.get(path);
    if (route === undefined) return [404, TEXT_TYPE, "This port serves only /livez, /readyz and /metrics.\n"];
    if (method !== "GET" && method !== "HEAD") return [405, TEXT_TYPE, "Use GET or HEAD.\n"];
    try {
      return await route();
    } catch (error) {
      this.#logger.error({ error, path }, "A request to the probe port failed.");
      return [500, TEXT_TYPE, "Internal error. See the log of this node.\n"];
    }
  }
}
