import { expect, test, vi } from "vitest";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { checkJetstreamLeases } from "../../../src/lease/jetstream/options.ts";
import { ServerFinder } from "../../../src/lease/jetstream/server-finder.ts";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";

const dials = vi.hoisted(() => new Map<number, { signal: AbortSignal; resolve(greeting: unknown): void }>());
vi.mock("../../../src/clients/nats/greeting.ts", () => ({
  readGreeting: ({ port, signal }: { port: number; signal: AbortSignal }) =>
    new Promise((resolve) => dials.set(port, { signal, resolve })),
}));

const { nats } = checkJetstreamLeases({ servers: [1, 2, 3].map((port) => `nats://127.0.0.1:${port}`) });
const [first, second, third] = nats.servers;
const create = (settings = nats) => new ServerFinder(settings, new VirtualClock(), new SeededRandom("a"));

/** Returns the chosen port when the servers greet in this order. A negative port refuses the connection. */
async function choose(finder: ServerFinder, ...ports: number[]): Promise<number> {
  const finding = finder.find();
  for (const port of ports)
    dials
      .get(Math.abs(port))
      ?.resolve(port > 0 ? { kind: "greeted" } : { kind: "refused", error: new Error("down") });
  return (await finding).address.port;
}

test("the first server to greet is chosen, and the other dials end", async () => {
  expect(await choose(create(), -1, 3)).toBe(3);
  expect(dials.get(2)?.signal.aborted).toBe(true);
});

test("failed servers come last, the oldest failure first", async () => {
  const finder = create();
  for (const address of [first, second, first]) finder.failed(address, false);
  expect(await choose(finder, 1, 2, 3)).toBe(3);
  expect(await choose(finder, 1, 2, -3)).toBe(2);
  expect(await choose(finder, -3, -2, 1)).toBe(1);
});

test("failures are forgotten after a login, or when no server was found", async () => {
  const finder = create();
  finder.failed(first, false);
  finder.failed(third, true);
  expect(await choose(finder, 3, 1, 2)).toBe(1);
  finder.failed(undefined, false);
  expect(await choose(finder, 3, 1, 2)).toBe(3);
});

test("if no server greets, the error names each", async () => {
  await expect(choose(create(), -1, -2, -3)).rejects.toThrow(/:1 \(down\).*:2 \(down\).*:3 \(down\)/);
});

test("a search ends with the next search, and with stop", () => {
  const finder = create();
  void finder.find();
  const earlier = dials.get(1);
  void finder.find();
  expect([earlier?.signal.aborted, dials.get(1)?.signal.aborted]).toEqual([true, false]);
  finder.stop();
  expect(dials.get(1)?.signal.aborted).toBe(true);
});

test("servers that expect TLS first send no greeting, so any of them is tried", async () => {
  const finder = create({ ...nats, tls: { handshakeFirst: true } });
  const ports = await Promise.all(Array.from({ length: 30 }, () => choose(finder)));
  expect(new Set(ports)).toEqual(new Set([1, 2, 3]));
});
