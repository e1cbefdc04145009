import { describe, expect, test } from "vitest";
import { IndeterminateError } from "../../../../src/kernel/errors/errors.ts";
import { MalformedError } from "../../../../src/kernel/errors/malformed.ts";
import { makeNodeId, makePid } from "../../../../src/kernel/ids.ts";
import { Value } from "../../../../src/kernel/values/value.ts";
import { type LeaseRequest, makeSessionId } from "../../../../src/lease/requests.ts";
import { type ClusterMessage, clusterMessages } from "../../../../src/machine/protocol.ts";
import { encodeHolder, readHolder } from "../../../../src/node/strict/holder.ts";
import { keyOf } from "../../../../src/node/strict/key.ts";
import { STATE } from "../../../../src/wire/frame.ts";
import { type Fixture, setUp, TTL_MS } from "./fixture.ts";

const OWNER = makeNodeId("evil", "0".repeat(17));

/** Acts as a foreign client of the lease servers, and acquires the first `servers` votes for a name. */
function vote({ store }: Fixture, name: string, value: Uint8Array, owner: string = OWNER, servers = 3): void {
  const session = makeSessionId(owner, 1);
  for (const [server, member] of store.members.slice(0, servers).entries()) {
    const { configuration } = member.snapshot() ?? {};
    if (configuration === undefined) throw new Error(`server ${server} was never used`);
    const ask = (request: LeaseRequest) => member.execute(request, configuration);
    ask({ kind: "open", session, connection: 1 });
    const items = [{ name: keyOf("default", name), claim: 1, proposal: 1, value, ticket: undefined }];
    expect(ask({ kind: "acquire", session, connection: 1, items })).toMatchObject({
      items: [{ kind: "granted" }],
    });
  }
}

describe("a corrupt record on a lease server", () => {
  const wrongs: readonly [string, Uint8Array][] = [
    ["an empty value", new Uint8Array()],
    ["undecodable bytes", new Uint8Array([0xc1, 0xff, 0x00])],
    [
      "a process that is not on the lease owner's node",
      encodeHolder(makePid(makeNodeId("other", "0".repeat(17)), 1), Value.undefined),
    ],
  ];

  test.each(wrongs)("reading a lease record throws if its holder field is malformed: %s", (_what, value) => {
    expect(() => readHolder({ session: makeSessionId(OWNER, 1), token: 5, value })).toThrow(MalformedError);
  });

  test.each(wrongs)(
    "a lease lookup fails as inconclusive if the stored holder is malformed: %s",
    async (what, value) => {
      const fixture = setUp(`vote with ${what}`);
      const a = await fixture.start("a");
      await fixture.shells.until(a.strictNames.register("y", a.spawn()));
      vote(fixture, "x", value);
      const unclear = await fixture.failure(a.strictNames.lookup("x"));
      expect(unclear).toBeInstanceOf(IndeterminateError);
      expect(unclear).toMatchObject({ unclearName: "x", cause: expect.any(MalformedError) });
      expect(await fixture.failure(a.strictNames.register("x", a.spawn()))).toBeInstanceOf(
        IndeterminateError,
      );
      expect(a.stats().messages.malformed).toBe(2);
      expect(a.strictNames.whereis("x")).toBeUndefined();
      expect(await fixture.shells.until(a.strictNames.lookup("y"))).toMatchObject({ node: a.id });
      expect(a.stats()).toMatchObject({ bugs: 0 });
    },
  );

  test.each(["nobody", "", "a@"])(
    "a lease record with the invalid owner %j causes no internal error",
    async (owner) => {
      const fixture = setUp(`owner ${owner}`);
      const { shells, store } = fixture;
      const a = await fixture.start("a");
      const lease = await shells.until(a.strictNames.register("y", a.spawn()));
      vote(fixture, "x", encodeHolder(makePid(OWNER, 1), Value.undefined), owner, 2);
      // Only one of the two servers that voted is reachable, so the lookup would have to ask the owner.
      store.cut(0);
      const unclear = await fixture.failure(a.strictNames.lookup("x", { timeoutMs: TTL_MS / 4 }));
      expect(unclear).toBeInstanceOf(IndeterminateError);
      // Puts the invalid owner first in the queue for a name that is then released.
      const session = makeSessionId(owner, 1);
      for (const member of store.members.slice(0, 2)) {
        const { configuration = "" } = member.snapshot() ?? {};
        const item = {
          name: keyOf("default", "y"),
          claim: 2,
          proposal: 1,
          value: new Uint8Array(),
          ticket: 0,
        };
        member.execute({ kind: "acquire", session, connection: 1, items: [item] }, configuration);
      }
      await shells.until(lease.release());
      await shells.run(TTL_MS);
      expect(a.stats()).toMatchObject({ bugs: 0 });
    },
  );
});

describe("a malicious node", () => {
  test("a malicious node cannot answer lease holder queries that were not sent to it", async () => {
    const { failure, shells, start, store } = setUp("false answers");
    const [a, b] = [await start("a"), await start("b")];
    const bad = await shells.startShell("bad");
    store.cut(2, a.id);
    await shells.run(2 * TTL_MS);
    await shells.until(a.strictNames.register("x", a.spawn()));
    // Servers 0 and 1 voted for a, but b can reach only 1 and 2. So b has to ask a, which is cut off.
    store.cut(0, b.id);
    await shells.run(TTL_MS);
    shells.network.partition([["a"], ["b", "bad"]]);
    const asking = failure(b.strictNames.lookup("x", { timeoutMs: 5_000 }));
    const inject = (message: ClusterMessage): void =>
      bad.parts.core.outbox.sendTo(b.id, STATE, clusterMessages.encode(message));
    // b keeps sending new queries, so the forged replies cover every query id it may use.
    for (let round = 0; round < 80; round += 1) {
      for (let question = 1; question <= 300; question += 1)
        inject({ kind: "leaseAnswer", question, holds: true });
      await shells.run(50);
    }
    expect(await asking).toBeInstanceOf(IndeterminateError);
    expect(b.stats().messages.unasked).toBe(80 * 300);
  });
});
