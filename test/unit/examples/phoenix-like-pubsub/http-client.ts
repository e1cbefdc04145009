import { request, type Server } from "node:http";
import type { AddressInfo } from "node:net";

export interface HttpResult {
  readonly status: number;
  readonly body: string;
  readonly headers: Readonly<Record<string, unknown>>;
}

export function portOf(server: Server): number {
  return (server.address() as AddressInfo).port;
}

/** Sends a request with the path exactly as given. A browser would normalize it first. */
export function sendRequest(server: Server, path: string, method = "GET", headers = {}): Promise<HttpResult> {
  return new Promise((resolve, reject) => {
    const outgoing = request(
      { host: "127.0.0.1", port: portOf(server), path, method, headers },
      (response) => {
        let body = "";
        response.on("data", (data: Buffer) => {
          body += data.toString();
        });
        response.on("end", () =>
          resolve({ status: response.statusCode ?? 0, body, headers: response.headers }),
        );
      },
    );
    outgoing.on("error", reject).end();
  });
}
