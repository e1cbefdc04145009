import { createHash } from "node:crypto";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { S3Client } from "@aws-sdk/client-s3";

/**
 * A fault to inject into one S3 request. `lost`: the request is executed, but the connection closes before the reply.
 * `silent`: no reply. `stalled`: the reply stops in the middle of its body. `proxy page`: an HTML page with status 200.
 * `proxy 404`: an HTML page with status 404.
 */
export type S3Fault = "lost" | "conflict" | "throttled" | "silent" | "stalled" | "proxy page" | "proxy 404";

const PAGE = 1_000;
const BUCKET = "bucket";

/**
 * A small fake S3 server on a loopback port, with one bucket, conditional writes and paginated lists. It has no
 * permissions, versioning or multipart uploads, and accepts any signature.
 */
export class S3Server implements AsyncDisposable {
  readonly bucket = BUCKET;
  readonly files = new Map<string, Buffer>();
  /** A hook that the server awaits before it executes each request. */
  before: (method: string, name: string) => Promise<unknown> = async () => undefined;
  ignoresConditions = false;
  /** Ignores If-Match on a missing file, as MinIO did until September 2025. */
  ignoresIfMatchOfMissing = false;
  /** Rewrites file names, to simulate a server that normalizes them. List prefixes are not rewritten. */
  nameOf: (name: string) => string = (name) => name;
  sortsLists = true;
  /** The number of requests in progress on open connections. */
  openRequests = 0;
  /** Called for each request, to choose a fault to inject. */
  fault: (method: string, name: string) => S3Fault | undefined = () => undefined;
  readonly requests: string[] = [];
  readonly #server: Server;
  readonly #clients: S3Client[] = [];

  private constructor(server: Server) {
    this.#server = server;
    server.on("request", (request, response) => {
      this.openRequests += 1;
      response.once("close", () => {
        this.openRequests -= 1;
      });
      this.#answer(request, response).catch(() => response.destroy());
    });
  }

  static async start(): Promise<S3Server> {
    const server = createServer();
    // Keep idle connections open. Otherwise the server may close one just as a client reuses it, and clients have few
    // retries.
    server.keepAliveTimeout = 0;
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    return new S3Server(server);
  }

  get clientSettings() {
    return {
      endpoint: `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`,
      forcePathStyle: true,
      region: "us-east-1",
      credentials: { accessKeyId: "id", secretAccessKey: "secret" },
    };
  }

  /** Creates an S3 client for this server, with otherwise default settings. */
  client({ maxAttempts = 3 } = {}): S3Client {
    const client = new S3Client({ maxAttempts, ...this.clientSettings });
    this.#clients.push(client);
    return client;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const client of this.#clients) client.destroy();
    this.#server.closeAllConnections();
    await new Promise<void>((resolve) => this.#server.close(() => resolve()));
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { pathname, searchParams } = new URL(request.url ?? "/", "http://s3");
    const [, bucket = "", ...rest] = pathname.split("/");
    const name = this.nameOf(rest.map(decodeURIComponent).join("/"));
    const method = request.method ?? "GET";
    const parts: Buffer[] = [];
    for await (const part of request) parts.push(part as Buffer);
    this.requests.push(`${method} ${name}`);
    await this.before(method, name);
    const fault = this.fault(method, name);
    if (fault === "lost") response.end = () => response.destroy();
    if (fault === "silent") return;
    if (bucket !== BUCKET) refuse(response, 404, "NoSuchBucket");
    else if (fault === "conflict") refuse(response, 409, "ConditionalRequestConflict");
    else if (fault === "throttled") refuse(response, 429, "TooManyRequests");
    else if (fault === "stalled") response.writeHead(200, { etag: '"a"', "content-length": 2 }).write("{");
    else if (fault === "proxy page" || fault === "proxy 404")
      response.writeHead(fault === "proxy page" ? 200 : 404).end("<html><body>Please sign in</body></html>");
    else if (method === "PUT") this.#put(name, Buffer.concat(parts), request, response);
    else if (method === "DELETE") {
      this.files.delete(name);
      response.writeHead(204).end();
    } else if (searchParams.has("list-type")) this.#list(searchParams, response);
    else this.#get(name, request, response);
  }

  #put(name: string, body: Buffer, { headers }: IncomingMessage, response: ServerResponse): void {
    const former = this.files.get(name);
    const wanted = this.ignoresConditions ? undefined : headers["if-match"];
    const mustBeNew = !this.ignoresConditions && headers["if-none-match"] === "*";
    if (wanted !== undefined && former === undefined && !this.ignoresIfMatchOfMissing)
      refuse(response, 404, "NoSuchKey");
    else if (former !== undefined && (mustBeNew || (wanted !== undefined && wanted !== etagOf(former))))
      refuse(response, 412, "PreconditionFailed");
    else {
      this.files.set(name, body);
      response.writeHead(200, { etag: etagOf(body) }).end();
    }
  }

  #get(name: string, { headers }: IncomingMessage, response: ServerResponse): void {
    const body = this.files.get(name);
    if (body === undefined) {
      refuse(response, 404, "NoSuchKey");
      return;
    }
    const [, from, to] = /^bytes=(\d+)-(\d+)$/.exec(headers.range ?? "") ?? [];
    if (from !== undefined && body.length === 0) {
      refuse(response, 416, "InvalidRange");
      return;
    }
    const part = from === undefined ? body : body.subarray(Number(from), Number(to) + 1);
    response.writeHead(from === undefined ? 200 : 206, {
      etag: etagOf(body),
      "content-length": part.length,
    });
    response.end(part);
  }

  #list(query: URLSearchParams, response: ServerResponse): void {
    const [prefix, after] = [query.get("prefix") ?? "", query.get("start-after") ?? ""];
    const names = [...this.files.keys()].filter((name) => name.startsWith(prefix) && name > after).sort();
    if (!this.sortsLists) names.reverse();
    const token = query.get("continuation-token");
    const rest =
      token === null ? names : names.filter((name) => (this.sortsLists ? name > token : name < token));
    const page = rest.slice(0, Math.min(PAGE, Number(query.get("max-keys") ?? PAGE)));
    const next =
      rest.length > page.length
        ? `<IsTruncated>true</IsTruncated><NextContinuationToken>${page.at(-1)}</NextContinuationToken>`
        : "<IsTruncated>false</IsTruncated>";
    const contents = page.map((name) => `<Contents><Key>${name}</Key></Contents>`).join("");
    response.writeHead(200, { "content-type": "application/xml" });
    response.end(`<?xml version="1.0"?><ListBucketResult>${contents}${next}</ListBucketResult>`);
  }
}

function etagOf(body: Buffer): string {
  return `"${createHash("md5").update(body).digest("hex")}"`;
}

function refuse(response: ServerResponse, status: number, code: string): void {
  response.writeHead(status, { "content-type": "application/xml" });
  response.end(
    `<?xml version="1.0"?><Error><Code>${code}</Code><Message>${code} was asked for</Message></Error>`,
  );
}
