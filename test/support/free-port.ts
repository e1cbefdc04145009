import { randomInt } from "node:crypto";
import { createServer } from "node:net";

/**
 * The range is below Linux's ephemeral ports. An outgoing connection could take one of those between this check and the
 * server's start.
 */
const FIRST = 12_000;
const END = 32_000;
const TRIES = 100;

/** Ports that this process has already picked. Their servers may not be listening yet, so no port is picked twice. */
const drawn = new Set<number>();

/** Returns a loopback port that is currently free. */
export async function freePort(): Promise<number> {
  for (let tries = 0; tries < TRIES; tries += 1) {
    const port = randomInt(FIRST, END);
    if (drawn.has(port)) continue;
    drawn.add(port);
    if (await isFree(port)) return port;
  }
  throw new Error(`none of ${TRIES} ports from ${FIRST} to ${END} was free`);
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once("error", () => resolve(false));
    server.listen({ host: "127.0.0.1", port, exclusive: true }, () => server.close(() => resolve(true)));
  });
}
