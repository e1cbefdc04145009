import { assert, expect, test } from "vitest";
import { makeSessionId } from "../../../src/lease/requests.ts";
import { eventually } from "../../support/eventually.ts";
import { type Get, SERVER } from "./fixture.ts";
import { SessionClient } from "./session-client.ts";

/** These tests wait for a TTL to pass, so they run concurrently. */
export function describeExpiry(get: Get): void {
  test.concurrent("a lease session lives while it is renewed", async () => {
    const { ttlMs } = get();
    const a = await get().member("a");
    await a.take("x");
    await get().pass(2 * ttlMs, [a]);
    const b = await get().member("b");
    expect(await b.acquire("x")).toMatchObject({ kind: "held" });
  });

  test.concurrent("a lease session expires one TTL after the last renewal", async () => {
    const { ttlMs } = get();
    const [a, b] = [await get().member("a"), await get().member("b")];
    await a.take("x");
    await get().pass(0.5 * ttlMs, [a, b]);
    expect(await b.acquire("x")).toMatchObject({ kind: "held" });
    await get().pass(1.1 * ttlMs, [b]);
    expect(await a.renew()).toEqual({ kind: "noSession" });
    expect(await b.acquire("x")).toMatchObject({ kind: "granted" });
  });

  test.concurrent("a lease server's renewal replies carry a server timestamp that advances with time", async () => {
    const a = await get().member("a");
    const first = await a.renew();
    await get().pass(get().ttlMs / 2);
    const second = await a.renew();
    if (first.kind !== "kept" || second.kind !== "kept") throw new Error("it should be kept");
    expect(second.serverMs - first.serverMs).toBeGreaterThanOrEqual(get().ttlMs / 2 - 1);
  });

  test.concurrent("a node does not regain its expired leases by opening a new session", async () => {
    const a = await get().member("a");
    await a.take("x");
    await get().pass(1.1 * get().ttlMs);
    const again = new SessionClient(a.peer, SERVER, makeSessionId("a", 2));
    await again.open();
    expect(await again.read("x")).toEqual({ kind: "none" });
    expect(await again.confirm("x", 500)).toBe("lost");
  });

  test.concurrent("a name's fencing token increases with every grant, however the previous lease ended", async () => {
    const [a, b] = [await get().member("a"), await get().member("b")];
    const tokens = [await a.take("x"), await a.take("x")];
    await a.release("x");
    tokens.push(await b.take("x"));
    await b.release("x");
    tokens.push(await a.take("x", { claim: 2 }));
    await a.ask("close", {});
    tokens.push(await b.take("x", { claim: 2 }));
    await get().pass(1.1 * get().ttlMs);
    tokens.push(await (await get().member("c")).take("x"));
    expect(tokens).toEqual([...new Set(tokens)].sort((left, right) => left - right));
  });

  test.concurrent("a lease is reserved for the first waiter when the holder's session expires", async () => {
    const [a, b, c] = [await get().member("a"), await get().member("b"), await get().member("c")];
    await a.take("x");
    await b.acquire("x", { ticket: 0 });
    await get().pass(1.1 * get().ttlMs, [b, c]);
    expect(await c.acquire("x")).toMatchObject({ kind: "reserved" });
    expect(await b.acquire("x", { ticket: 0 })).toMatchObject({ kind: "granted" });
  });
}

/** The tests that apply only to the servers of a quorum. */
export function describeQuorumExpiry(get: Get): void {
  test.concurrent("acquiring a lease also renews the TTL of the client's session", async () => {
    const { harness, ttlMs } = get();
    const [a, b, observer] = [await get().member("a"), await get().member("b"), await get().member("c")];
    // Restart both TTLs here, however long the clients took to connect.
    const startMs = Math.max(...(await Promise.all([a, b].map(renewedAtMs))));
    // This follows the server's clock. The steps of `pass` add up their delays, and the sessions could expire meanwhile.
    const passUntil = async (elapsedMs: number): Promise<void> => {
      while ((await renewedAtMs(observer)) < startMs + elapsedMs) await harness.pass(ttlMs / 32);
    };
    await passUntil(0.5 * ttlMs);
    await a.take("x");
    expect(await b.confirm("y", 200, "attach")).toBe("stored");
    await passUntil(1.05 * ttlMs);
    expect(await a.read("x")).toMatchObject({ kind: "vote" });
    expect(await a.read("y")).toMatchObject({ kind: "vote" });
  });

  test.concurrent("a newly initialized lease server immediately issues fencing tokens above the given minimum", async () => {
    const peer = await get().peer("a");
    // First use can be distinguished from data loss only after the server has been up for longer than a session lasts.
    await eventually(async () => {
      const status = await get().status();
      return status.kind === "guarded" && status.upMs > get().ttlMs;
    });
    const first = await get().status();
    if (first.kind !== "guarded") throw new Error("it should keep out");
    const recover = { kind: "recover", guard: first.guard, floor: 5_000, first: true } as const;
    expect(await peer.ask(SERVER, recover)).toEqual({ kind: "ready", maxToken: 5_000 });
    // A second client that initializes the server at the same time changes nothing.
    expect(await peer.ask(SERVER, { ...recover, floor: 9_000 })).toEqual({ kind: "ready", maxToken: 5_000 });
    const member = await get().member("b");
    expect(await member.take("x")).toBe(5_001);
  });
}

/** Renews the session, and returns the server's time. */
async function renewedAtMs(client: SessionClient): Promise<number> {
  const reply = await client.renew();
  assert(reply.kind === "kept");
  return reply.serverMs;
}
