import { expect, test } from "vitest";
import type { LeaseReply } from "../../../src/lease/requests.ts";
import { eventually } from "../../support/eventually.ts";
import { LeasePeer } from "../../support/strict/lease-peer.ts";
import { type Get, SERVER } from "./fixture.ts";
import { only, SessionClient, VALUE } from "./session-client.ts";

export function describeFirstUse(get: Get): void {
  test("a lease server refuses a client whose settings differ, and replies with its own settings", async () => {
    await get().member("a");
    const other = new LeasePeer(get().harness.misconfiguredStore, "b");
    await other.connected(SERVER);
    const replies = await Promise.all([
      new SessionClient(other, SERVER).open(),
      other.ask(SERVER, { kind: "status" }),
      other.ask(SERVER, { kind: "read", names: ["x"] }),
    ]);
    expect(replies.map(({ kind }) => kind)).toEqual(["misconfigured", "misconfigured", "misconfigured"]);
    expect(replies[0]).toMatchObject({ theirs: expect.stringMatching(/./) });
    await other.close();
  });
}

export function describeSessions(get: Get): void {
  test('a lease server answers every request of an unknown session with a "no session" error', async () => {
    const peer = await get().peer("a");
    await get().member("b");
    const member = new SessionClient(peer, SERVER);
    const item = { name: "x", claim: 1, token: 9, value: VALUE };
    const requests = [
      member.renew(),
      member.ask("acquire", { items: [{ ...item, proposal: 1, ticket: 0 }] }),
      member.ask("confirm", { items: [item] }),
      member.ask("attach", { items: [item] }),
      member.ask("release", { items: [{ name: "x", claim: 1, leave: true }] }),
      member.ask("close", {}),
    ];
    const kinds = (await Promise.all(requests)).map(({ kind }) => kind);
    expect(kinds).toEqual(requests.map(() => "noSession"));
  });

  test("closing a lease session releases its leases and no others", async () => {
    const [a, b] = [await get().member("a"), await get().member("b")];
    const token = await a.take("x");
    await b.take("y");
    expect(await a.ask("close", {})).toEqual({ kind: "closed" });
    expect(await a.renew()).toEqual({ kind: "noSession" });
    expect(await b.take("x", { claim: 2 })).toBeGreaterThan(token);
    expect(await b.read("y")).toMatchObject({ kind: "vote" });
  });
}

export function describeConnections(get: Get): void {
  test("a lease server executes requests in the order they were sent", async () => {
    const a = await get().member("a");
    const replies: Promise<LeaseReply>[] = [];
    for (let round = 0; round < 50; round += 1) {
      const item = { name: "x", claim: round + 1, proposal: 1, ticket: undefined, value: VALUE };
      replies.push(a.ask("acquire", { items: [item] }));
      replies.push(a.ask("release", { items: [{ name: "x", claim: round + 1, leave: true }] }));
    }
    const kinds = (await Promise.all(replies)).map((reply) => only(reply, reply.kind as "acquired"));
    expect(kinds.filter((result) => result.kind === "granted")).toHaveLength(50);
  });

  test("a lease server refuses a client's old connection once the client uses a newer one", async () => {
    for (const first of ["renew", "acquire", "confirm", "attach", "release"] as const) {
      const a = await get().member(`a-${first}`);
      await a.take(`x ${first}`);
      a.connection = 2;
      const item = { name: `x ${first}`, claim: 1, token: 900, value: VALUE };
      const rest = { items: [{ ...item, proposal: 1, ticket: undefined, leave: true }] };
      await a.ask(first, rest as never);
      const late = [
        a.ask("renew", {}, 1),
        a.ask("acquire", { items: [{ ...item, name: "late", proposal: 1, ticket: 0 }] }, 1),
        a.ask("confirm", { items: [item] }, 1),
        a.ask("attach", { items: [{ ...item, name: "late" }] }, 1),
        a.ask("release", { items: [{ name: item.name, claim: 1, leave: true }] }, 1),
        a.ask("close", {}, 1),
      ];
      expect((await Promise.all(late)).map(({ kind }) => kind)).toEqual(late.map(() => "stale"));
      expect(await a.read("late")).toEqual({ kind: "none" });
      expect(await a.renew()).toMatchObject({ kind: "kept" });
    }
  });

  test("a lease client reports a broken connection and reconnects", async () => {
    const a = await get().member("a");
    await get().harness.cut(SERVER);
    await eventually(() => !a.peer.isConnected(SERVER));
    await get().harness.heal(SERVER);
    await a.peer.connected(SERVER);
    expect(a.peer.calls.filter((call) => call.endsWith(`connected ${SERVER}`))).toEqual([
      `connected ${SERVER}`,
      `disconnected ${SERVER}`,
      `connected ${SERVER}`,
    ]);
    a.connection = 2;
    expect(await a.renew()).toMatchObject({ kind: "kept" });
  });

  test("closing a lease client is idempotent and stops all callbacks", async () => {
    const a = await get().member("a");
    void a.renew();
    await Promise.all([a.peer.close(), a.peer.close()]);
    const calls = a.peer.calls.length;
    void a.renew();
    await get().harness.cut(SERVER);
    await get().harness.heal(SERVER);
    expect(await get().status()).toMatchObject({ kind: "ready" });
    expect(a.peer.calls.length).toBe(calls);
  });
}

/** Only servers that can lose data need to be initialized. */
export function describeInitialization(get: Get): void {
  test("an uninitialized lease server refuses requests, and reports that it has no data", async () => {
    expect(await get().status()).toMatchObject({ kind: "guarded", empty: true, needsFloor: true });
    const peer = await get().peer("a");
    const member = new SessionClient(peer, SERVER);
    expect(await member.open()).toMatchObject({ kind: "guarded" });
    expect(await peer.ask(SERVER, { kind: "read", names: ["x"] })).toMatchObject({ kind: "guarded" });
  });

  test("an empty lease server ignores an initialization request that carries the wrong id", async () => {
    const peer = await get().peer("a");
    const recover = { kind: "recover", guard: "another", floor: 7, first: true } as const;
    expect(await peer.ask(SERVER, recover)).toMatchObject({ kind: "guarded" });
  });
}
