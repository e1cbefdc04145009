import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { makePid, nodeOfPid, type Pid, serialOfPid } from "../../../../src/kernel/ids.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { pack } from "../../../../src/kernel/values/msgpack.ts";
import { type ClusterMessage, clusterMessages } from "../../../../src/machine/protocol.ts";
import { MemoryLeases } from "../../../../src/testing/memory-lease-store.ts";
import { REPEATED_FAMILY, STATE, type Stream, USER } from "../../../../src/wire/frame.ts";
import { repeatedStream, userMessages } from "../../../../src/wire/message-wire.ts";
import { Shells } from "../../../support/clusters/shells.ts";

/** Starts a malicious node, and a normal node with a process that records the messages it receives. */
async function setUp(seed: string) {
  const shells = new Shells(seed);
  const bad = await shells.startShell("bad");
  const good = await shells.start("good");
  const seen: unknown[] = [];
  const process = good.spawn((message, { from }) => {
    seen.push(from === undefined ? message : [message, from]);
    return "answer";
  });
  good.groups.join("g", process);
  const inject = async (stream: Stream, bytes: Uint8Array): Promise<void> => {
    bad.parts.core.outbox.sendTo(good.id, stream, bytes);
    await shells.run(10);
  };
  const to = serialOfPid(process.pid);
  return { bad, good, process, inject, seen, shells, to };
}

/** Unset, because these messages are addressed to a pid and not to a strict name. */
const holding = undefined;

describe("a malicious cluster member", () => {
  test("a malicious node cannot send messages as another node's process", async () => {
    const { bad, good, process, inject, seen, to } = await setUp("impostor");
    const own = makePid(bad.parts.core.self, 1);
    const payload = pack("hi");
    for (const from of [process.pid, own]) {
      await inject(
        repeatedStream({ kind: "send", to, from, holding, span: undefined, route: undefined }),
        payload,
      );
      await inject(
        repeatedStream({
          kind: "group",
          scope: "default",
          group: "g",
          from,
          except: undefined,
          span: undefined,
        }),
        payload,
      );
      await inject(
        USER,
        userMessages.encode({
          ...{ kind: "call", to, call: 1, timeoutMs: 100, payload, from, holding },
          ...{
            sentAtMs: undefined,
            chain: undefined,
            span: undefined,
            isImpatient: false,
            isForOnStop: false,
            route: undefined,
          },
        }),
      );
    }
    expect(seen).toEqual([
      ["hi", own],
      ["hi", own],
      ["hi", own],
    ]);
    expect(good.stats().messages.malformed).toBe(3);
  });

  test("a malicious node cannot reply to calls made to other nodes", async () => {
    const { bad, good, inject, shells } = await setUp("false answer");
    const stuck = good.spawn(() => new Promise(() => {}));
    const call = good.call(stuck, 1, { timeoutMs: 500 }).catch((error: unknown) => error);
    for (let id = 0; id < 20; id += 1) {
      await inject(USER, userMessages.encode({ kind: "reply", call: id, payload: pack("false") }));
    }
    expect(await shells.until(call)).toMatchObject({ code: "TIMEOUT" });
    expect(good.stats().messages.lateReplies).toBe(20);
    expect(bad.phase).toBe("running");
  });

  test("arbitrary bytes from a malicious node are dropped, and valid messages still arrive", async () => {
    const { good, inject, seen, shells, to } = await setUp("hostile bytes");
    const valid = repeatedStream({
      kind: "send",
      to,
      from: undefined,
      holding,
      span: undefined,
      route: undefined,
    });
    const streams: Stream[] = [
      USER,
      STATE,
      valid,
      { family: REPEATED_FAMILY, prelude: new Uint8Array([0x93, 1]) },
    ];
    const anyStream = fc.oneof(
      fc.constantFrom(...streams),
      fc.uint8Array({ maxLength: 40 }).map((prelude) => ({ family: REPEATED_FAMILY, prelude }) as const),
      fc.integer({ min: 3, max: 255 }).map((family) => ({ family: family as 2, prelude: new Uint8Array(0) })),
    );
    // MessagePack bytes can contain invalid UTF-8 and unbounded nesting, among other things.
    const anyBytes = fc.oneof(
      fc.uint8Array({ maxLength: 60 }),
      fc.anything().map((value) => {
        try {
          return pack(value);
        } catch {
          return new Uint8Array([0xc1]);
        }
      }),
      fc
        .tuple(fc.integer({ min: 80, max: 99 }), fc.array(fc.anything(), { maxLength: 6 }))
        .map(([code, rest]) => {
          try {
            return pack([code, ...rest]);
          } catch {
            return new Uint8Array([0x91]);
          }
        }),
    );
    await fc.assert(
      fc.asyncProperty(anyStream, anyBytes, async (stream, bytes) => {
        await inject(stream, bytes);
      }),
      { numRuns: 400 },
    );
    expect(good.stats()).toMatchObject({ bugs: 0, processes: 1 });
    seen.length = 0;
    await inject(valid, pack("still here"));
    expect(seen).toEqual(["still here"]);
    expect(shells.log.filter((line) => line.level === "error")).toEqual([]);
  });

  test("unsolicited lease replies from a malicious node are counted and do not affect leases", async () => {
    const shells = new Shells("lease lies");
    const { clock } = shells;
    const leases = new MemoryLeases({ clock, random: new SeededRandom("lease lies") });
    const bad = await shells.startShell("bad");
    const good = await shells.start("good", { leases });
    const lease = await shells.until(good.strictNames.register("x", good.spawn()));
    const inject = async (message: ClusterMessage): Promise<void> => {
      bad.parts.core.outbox.sendTo(good.id, STATE, clusterMessages.encode(message));
      await shells.run(10);
    };
    for (let question = 0; question < 20; question += 1) {
      await inject({ kind: "leaseAnswer", question, holds: true });
    }
    await inject({ kind: "leaseTurn", scope: "default", name: "x" });
    await inject({ kind: "leaseTurn", scope: "no such", name: "y" });
    expect(good.stats()).toMatchObject({ messages: { unasked: 20, malformed: 0 }, bugs: 0 });
    const token = Number(lease.token);
    for (const wrong of [{ name: "y" }, { scope: "s" }, { token: token + 1 }, { claim: 99_999 }]) {
      const question = {
        kind: "leaseAsk",
        question: 1,
        scope: "default",
        name: "x",
        claim: 1,
        token,
      } as const;
      await inject({ ...question, ...wrong });
    }
    // The malicious node has no lease servers, so it counts each of the four replies as unsolicited.
    expect(bad.parts.core.counts.messages.unasked).toBe(4);
    expect(lease.isHeld()).toBe(true);
  });

  test("malformed lease messages from a malicious node are dropped and counted", async () => {
    const { good, inject } = await setUp("malformed leases");
    const malformed = [
      [100, -1, "default", "x", 1, 1],
      [100, 1, "", "x", 1, 1],
      [100, 1, "default", "x".repeat(513), 1, 1],
      [100, 1, "default", "x", 1, 2 ** 53],
      [101, 1, "yes"],
      [102, "default"],
    ];
    for (const message of malformed) await inject(STATE, pack(message));
    expect(good.stats()).toMatchObject({ messages: { malformed: malformed.length, unasked: 0 }, bugs: 0 });
  });

  test("a malicious node that floods one mailbox does not affect other processes", async () => {
    const { bad, good, seen, shells } = await setUp("flood");
    const slow = good.spawn(() => new Promise(() => {}), { mailbox: 5 });
    const stream = repeatedStream({
      kind: "send",
      to: serialOfPid(slow.pid),
      from: undefined,
      holding,
      span: undefined,
      route: undefined,
    });
    for (let count = 0; count < 1_000; count += 1) bad.parts.core.outbox.sendTo(good.id, stream, pack(count));
    good.groups.publish("g", "fine");
    await shells.run(20);
    // One message is being handled, and four more are queued.
    expect(good.stats()).toMatchObject({ messages: { mailboxFull: 995 }, mailboxes: 4 });
    expect(seen).toEqual(["fine"]);
    expect(shells.log.filter((line) => line.message.includes("mailbox is full"))).toHaveLength(1);
    good.send(slow, 1);
    await expect(shells.until(good.call(slow, 1))).rejects.toMatchObject({
      code: "LIMIT_EXCEEDED",
      limit: "mailbox",
    });
  });
});

describe("a node without a handshake", () => {
  test("messages from a node that never completes the handshake are discarded", async () => {
    const shells = new Shells("stranger");
    const good = await shells.start("good");
    const seen: unknown[] = [];
    const process = good.spawn((message) => void seen.push(message));
    const other = await shells.startShell("other");
    const node = other.parts.core.self;
    shells.network.partition([["good"], ["other"]]);
    await shells.eventually(() => good.nodes().length === 1);
    const pid: Pid = process.pid;
    // The other node is paused: it can send, but cannot receive, so it never completes the handshake.
    expect(nodeOfPid(pid)).toBe(good.id);
    shells.network.heal();
    shells.network.pause("other");
    const stream = repeatedStream({
      kind: "send",
      to: serialOfPid(pid),
      from: undefined,
      holding,
      span: undefined,
      route: undefined,
    });
    other.parts.core.outbox.sendTo(good.id, stream, pack("boo"));
    other.parts.core.outbox.flush();
    await shells.run(1_000);
    expect(good.nodes().some((view) => view.id === node)).toBe(false);
    expect(seen).toEqual([]);
    await shells.run(6_000);
    expect(good.stats().messages.tooEarly).toBe(1);
  });
});
