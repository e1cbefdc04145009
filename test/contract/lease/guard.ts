import { assert, expect, test } from "vitest";
import type { LeaseReply } from "../../../src/lease/requests.ts";
import { leaseTimes } from "../../../src/lease/settings.ts";
import { type Get, type LeaseHarness, SERVER } from "./fixture.ts";
import type { SessionClient } from "./session-client.ts";

async function guarded(get: Get): Promise<Extract<LeaseReply, { kind: "guarded" }>> {
  const status = await get().status();
  if (status.kind !== "guarded") throw new Error(`it should keep out, and is ${status.kind}`);
  return status;
}

async function reconnected(member: SessionClient): Promise<void> {
  await member.peer.connected(SERVER);
  member.connection += 1;
}

export function describeSilence(get: Get): void {
  test.concurrent("an idle lease server that suspended grants resumes as soon as all clients have renewed", async () => {
    const { ttlMs, harness } = get();
    const [a, b] = [await get().member("a"), await get().member("b")];
    const token = await a.take("x");
    await harness.pass(0.55 * ttlMs);
    expect(await a.renew()).toMatchObject({ kind: "kept" });
    expect(await b.renew()).toMatchObject({ kind: "kept" });
    expect(await b.acquire("x")).toMatchObject({ kind: "held", vote: { token } });
    expect(await b.acquire("y")).toMatchObject({ kind: "granted" });
  });
}

export function describeDataLoss(get: Get): void {
  const losses = [
    ["restarted with its data", false, ({ dataLoss }: LeaseHarness) => dataLoss?.restart(SERVER, "kept")],
    ["restarted without data", true, ({ dataLoss }: LeaseHarness) => dataLoss?.restart(SERVER, "lost")],
    ["wiped while running", true, ({ dataLoss }: LeaseHarness) => dataLoss?.wipe(SERVER)],
  ] as const;

  test.concurrent.each(losses)(
    "after being %s, a lease server grants nothing until it has waited and received a minimum fencing token",
    async (...[how, empty, lose]) => {
      const { harness } = get();
      const a = await get().member("a");
      await a.take("x");
      await lose(harness);
      await reconnected(a);
      const { guard, upMs, waitMs } = await guarded(get);
      // A wiped server must not be mistaken for one that was never used.
      if (how === "wiped while running") expect(upMs).toBe(0);
      expect(await guarded(get)).toMatchObject({ guard, needsFloor: true, empty });
      expect(await a.renew()).toMatchObject({ kind: "guarded", guard });
      const recover = { kind: "recover", guard, floor: 40_000, first: false } as const;
      expect(await a.peer.ask(SERVER, recover)).toMatchObject({ kind: "guarded", guard });
      await get().pass(waitMs + 1);
      expect(await guarded(get)).toMatchObject({ guard, waitMs: 0, needsFloor: true });
      expect(await a.peer.ask(SERVER, recover)).toEqual({ kind: "ready", maxToken: 40_000 });
      expect(await a.renew()).toEqual({ kind: "noSession" });
      expect(await (await get().member("b")).take("x")).toBe(40_001);
    },
  );

  test.concurrent("a lease server rejects a recovery request that was issued before its latest restart", async () => {
    const { harness } = get();
    assert(harness.dataLoss !== undefined);
    const a = await get().member("a");
    await harness.dataLoss.restart(SERVER, "lost");
    await reconnected(a);
    const earlier = await guarded(get);
    await harness.dataLoss.restart(SERVER, "lost");
    await reconnected(a);
    const { guard, waitMs } = await guarded(get);
    expect(guard).not.toBe(earlier.guard);
    await get().pass(waitMs + 1);
    const recover = { kind: "recover", floor: 7, first: false } as const;
    const late = await a.peer.ask(SERVER, { ...recover, guard: earlier.guard });
    expect(late).toMatchObject({ kind: "guarded", guard });
  });
}

/** Only servers that can lose data suspend their grants. */
export function describeSuspension(get: Get): void {
  test.concurrent("a lease server suspends new grants after half a TTL without any request", async () => {
    const { ttlMs, harness } = get();
    const a = await get().member("a");
    const token = await a.take("x");
    await harness.pass(0.7 * ttlMs);
    expect(await guarded(get)).toMatchObject({ needsFloor: false, empty: false });
    const { waitMs } = await guarded(get);
    expect(waitMs).toBeLessThanOrEqual(leaseTimes(harness.store.settings).guardMs);
    expect(waitMs).toBeGreaterThan(0.9 * ttlMs);
    await get().pass(waitMs + 1);
    expect(await get().status()).toMatchObject({ kind: "ready" });
    expect(await a.renew()).toEqual({ kind: "noSession" });
    expect(await (await get().member("b")).take("x")).toBeGreaterThan(token);
  });

  test.concurrent("an idle lease server that suspended grants does not resume early while one client has not renewed", async () => {
    const { ttlMs, harness } = get();
    const [a, silent, leaving] = [await get().member("a"), await get().member("b"), await get().member("c")];
    const token = await a.take("kept");
    await Promise.all([a.take("released"), silent.take("expired"), leaving.take("closed")]);
    await harness.pass(0.55 * ttlMs);
    expect(await a.renew()).toMatchObject({ kind: "kept", waitMs: expect.any(Number) });
    await a.release("released");
    expect(await leaving.ask("close", {})).toEqual({ kind: "closed" });
    await get().pass(0.5 * ttlMs, [a]);
    expect(await silent.renew()).toMatchObject({ kind: "guarded" });
    for (const kind of ["acquire", "attach"] as const)
      expect(await a.ask(kind, { items: [] })).toMatchObject({ kind: "guarded" });
    await get().pass((await guarded(get)).waitMs + 1, [a]);
    expect(await a.read("kept")).toMatchObject({ kind: "vote", vote: { token } });
    for (const name of ["released", "expired", "closed"])
      expect(await a.read(name)).toEqual({ kind: "none" });
  });
}
