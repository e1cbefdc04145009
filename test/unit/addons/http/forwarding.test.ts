import { expect, test } from "vitest";
import { startService } from "../../../../src/http.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

/** Opens a session on `n1`, and returns its URL on `n2`. */
async function openSession(sim: Simulation) {
  const servers = await Promise.all(sim.nodes.map((node) => startService(node, { port: 0, tokens: false })));
  const [home, other] = servers.map(({ url }) => new URL("/v1/sessions", url));
  const opened = await fetch(`${home}`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ ttlMs: 120_000 }),
  });
  const { session } = (await opened.json()) as { session: string };
  const close = async (): Promise<void> => void (await Promise.all(servers.map((server) => server.close())));
  return { url: `${other}/${session}`, [Symbol.asyncDispose]: close };
}

/** The session's server sends its response 400 ms after the request, during this cut. */
async function cut(sim: Simulation, node: string, cutMs: number): Promise<void> {
  await sim.sleep(300);
  sim.disconnect(node, { noticeAfterMs: 290 });
  await sim.sleep(cutMs);
  sim.reconnect(node);
}

test.each([
  ["n1", 300],
  ["n2", 300],
  ["n2", 2_000],
])("a forwarded long poll succeeds although %s loses the bus for %i ms", async (node, cutMs) => {
  await simulate({
    seeds: 1,
    nodes: 2,
    async workload(sim) {
      await using session = await openSession(sim);
      const [response] = await Promise.all([
        fetch(`${session.url}/events?waitMs=400`),
        cut(sim, node, cutMs),
      ]);
      expect(await response.json()).toMatchObject({ events: [] });
    },
  });
});

test.each([
  ["is answered after a short disconnect", 300, { result: 1 }],
  ["does not report the session as gone after a gap", 1_500, { status: 502, outcome: "unknown" }],
])("a forwarded write runs once, and %s", async (_, cutMs, expected) => {
  await simulate({
    seeds: 1,
    nodes: 2,
    async workload(sim) {
      await using session = await openSession(sim);
      let runs = 0;
      const slow = sim.nodes[0]?.spawn(() => sim.sleep(400).then(() => ++runs));
      const calling = fetch(new URL("/v1/call", session.url), {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify({ to: { pid: slow?.pid }, message: 1, from: session.url.split("/").at(-1) }),
      });
      const [response] = await Promise.all([calling, cut(sim, "n2", cutMs)]);
      expect(await response.json()).toMatchObject(expected);
      expect(runs).toBe(1);
    },
  });
});
