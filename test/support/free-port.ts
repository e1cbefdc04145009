import { randomInt } from "node:crypto";
import { createSocket } from "node:dgram";
import { createServer } from "node:net";

/**
 * The range is below Linux's ephemeral ports. An outgoing connection could take one of those between this check and the
 * server's start.
 */
const FIRST = 12_000;
const END = 32_000;
const TRIES = 100;

/** Returns a loopback TCP port that is free, and that no other caller gets while this process runs. */
export async function freePort(): Promise<number> {
  for (let tries = 0; tries < TRIES; tries += 1) {
    const port = randomInt(FIRST, END);
    if ((await reserve(port)) && (await isFree(port))) return port;
  }
  throw new Error(`none of ${TRIES} ports from ${FIRST} to ${END} was free`);
}

/**
 * A server may start long after its port was picked, or be restarted, and tests in other processes pick ports meanwhile. So the
 * UDP port of the same number serves as a lock, which the system releases when this process ends.
 */
function reserve(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const lock = createSocket("udp4").unref();
    lock.once("error", () => lock.close(() => resolve(false)));
    lock.bind({ address: "127.0.0.1", port, exclusive: true }, () => resolve(true));
  });
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once("error", () => resolve(false));
    server.listen({ host: "127.0.0.1", port, exclusive: true }, () => server.close(() => resolve(true)));
  });
}
