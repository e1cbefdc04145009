import { once } from "node:events";
import { type AddressInfo, createConnection, createServer, type Socket } from "node:net";
import type { Place } from "../contest.ts";

/** Starts a proxy to the nats-server that adds a delay, and does not limit the bandwidth. Returns its URL. */
export async function startDistantLink({ url, keep }: Place, roundTripMs: number): Promise<string> {
  const { hostname, port } = new URL(url);
  const forward = (from: Socket, to: Socket): void => {
    from.setNoDelay(true);
    from.on("data", (chunk) => setTimeout(() => to.write(chunk), roundTripMs / 2));
    from.on("close", () => setTimeout(() => to.end(), roundTripMs / 2));
    from.on("error", () => to.destroy());
  };
  const server = createServer((near) => {
    const far = createConnection(Number(port), hostname);
    forward(near, far);
    forward(far, near);
  });
  await once(keep(server).listen(0, "127.0.0.1"), "listening");
  return `nats://127.0.0.1:${(server.address() as AddressInfo).port}`;
}
