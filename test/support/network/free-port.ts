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

/** Returns the first of `count` consecutive loopback TCP ports that are free, and that no other caller gets while this process runs. */
export async function freePort(count = 1): Promise<number> {
  for (let tries = 0; tries < TRIES; tries += 1) {
    const port = randomInt(FIRST, END);
    let next = port;
    while (next < port + count && (await reserve(next)) && (await isFree(next))) next += 1;
    if (next === port + count) return port;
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
