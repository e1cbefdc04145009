import { describe, expect, test } from "vitest";
import { NO_RESPONDERS } from "../../../../src/drivers/jetstream/errors.ts";
import {
  CATCH_UP_TIMEOUT_MS,
  ENTRIES_PER_SNAPSHOT,
  REDIAL_MS,
  REFUSAL_BACKOFF_MS,
  REPEAT_REQUEST_MS,
} from "../../../../src/drivers/jetstream/limits.ts";
import { ScriptedStream, SILENCE_MS, StreamNode, TTL_MS } from "./scripted-stream.ts";

const RECONNECTED = ["connected", "disconnected", "connected"];
const STATUS = { kind: "status" } as const;
const READ = { kind: "read", names: ["x"] } as const;
const TOKEN = 500;

async function holder(stream: ScriptedStream): Promise<StreamNode> {
  const node = await stream.connect("a");
  await node.hold("x", TOKEN);
  return node;
}

async function reconnect(stream: ScriptedStream, node: StreamNode): Promise<void> {
  await node.client.close();
  await stream.run(REDIAL_MS.last / 2);
}

describe("a failing connection", () => {
  test.each<[string, (stream: ScriptedStream, node: StreamNode) => Promise<unknown>]>([
    ["is closed", (_stream, node) => node.client.close()],
    [
      "loses a delivery",
      (stream, node) => {
        node.client.losses = 1;
        for (let count = 0; count < 2; count += 1) node.send(STATUS);
        return stream.flow();
      },
    ],
    [
      "loses the last delivery",
      (_stream, node) => {
        node.client.losses = 1;
        return node.ask(STATUS);
      },
    ],
    [
      "falls silent",
      (stream, node) => {
        node.client.isStalled = true;
        return stream.run(SILENCE_MS);
      },
    ],
  ])("a lease session survives reconnecting to JetStream (the old connection %s)", async (_how, fail) => {
    await using stream = new ScriptedStream();
    const node = await holder(stream);
    await fail(stream, node);
    await stream.run(3 * REDIAL_MS.first);
    expect([node.calls, node.replies.size, node.warnings]).toEqual([RECONNECTED, 2, []]);
    expect(await node.renew()).toBe("kept");
  });

  test("lease requests made while JetStream is disconnected are dropped, not sent on reconnect", async () => {
    await using stream = new ScriptedStream();
    const node = await holder(stream);
    await node.client.close();
    await stream.flow();
    node.send(STATUS);
    await stream.run(REDIAL_MS.first);
    expect(stream.entries.map(({ request }) => request.kind)).toEqual(["open", "acquire"]);
  });

  test("a JetStream connection is abandoned if it never catches up with the log", async () => {
    await using stream = new ScriptedStream();
    await (await holder(stream)).links.close();
    stream.last += 1;
    const node = await stream.connect("b");
    await stream.run(1.5 * CATCH_UP_TIMEOUT_MS);
    expect([node.calls, node.warnings]).toEqual([[], [expect.stringContaining("took too long")]]);
  });
});

describe("one faulty server", () => {
  test.each<[string, Partial<ScriptedStream>]>([
    ["is cut off and reports a shorter log", { lag: 1, isCutOff: true }],
    ["reports a shorter log although writes succeed", { lag: 1 }],
    ["starts the consumer before the requested entry", { consumerLag: 1 }],
  ])("a lease session survives reconnecting through a NATS server that %s", async (_how, fault) => {
    await using stream = new ScriptedStream();
    const node = await holder(stream);
    Object.assign(stream, fault);
    await reconnect(stream, node);
    Object.assign(stream, { lag: 0, isCutOff: false });
    await stream.run(REDIAL_MS.last);
    expect(await node.renew()).toBe("kept");
  });

  test("a node replaces a new consumer that sends only heartbeats", async () => {
    await using stream = new ScriptedStream();
    const node = await holder(stream);
    stream.consumerLag = -10;
    await reconnect(stream, node);
    stream.consumerLag = 0;
    await stream.run(1.5 * SILENCE_MS);
    expect(await node.renew()).toBe("kept");
  });

  test("a node asks for another consumer if NATS places one on a server that is down", async () => {
    await using stream = new ScriptedStream();
    const node = await holder(stream);
    stream.deadConsumers = 2;
    await reconnect(stream, node);
    await stream.run(2 * REPEAT_REQUEST_MS);
    expect([await node.renew(), stream.clients.length]).toEqual(["kept", 2]);
  });

  test.each<[string, (node: StreamNode, id: number) => void, string[]]>([
    ["leaves a NATS server that sends only heartbeats", () => undefined, RECONNECTED],
    [
      "leaves a NATS server that finds no leader",
      ({ client }, id) => client.refuse(id, NO_RESPONDERS),
      RECONNECTED,
    ],
    ["stays on a NATS server that is full", ({ client }, id) => client.refuse(id), ["connected"]],
  ])("a node %s", async (_how, answer, calls) => {
    await using stream = new ScriptedStream();
    const node = await holder(stream);
    stream.isCutOff = true;
    answer(node, node.send(STATUS));
    await stream.run(1.5 * SILENCE_MS);
    expect(node.calls).toEqual(calls);
  });
});

test("a lease log that has been full is truncated before ttlMs", async () => {
  await using stream = new ScriptedStream();
  const node = await stream.connect("a");
  (await stream.connect("b")).send(STATUS);
  stream.isCutOff = true;
  node.client.refuse(node.send(STATUS));
  await stream.flow();
  stream.isCutOff = false;
  for (let count = 0; count < 2.5 * ENTRIES_PER_SNAPSHOT; count += 1) {
    node.send(STATUS);
    if (count % 32 === 0) await stream.flow();
  }
  expect(stream.messages[0]?.at).toBeGreaterThan(ENTRIES_PER_SNAPSHOT / 2);
});

test("a lease log that only one node uses is truncated before ttlMs", async () => {
  await using stream = new ScriptedStream();
  const node = await stream.connect("a");
  for (let count = 0; count < 2.5 * ENTRIES_PER_SNAPSHOT; count += 1) {
    node.send(STATUS);
    if (count % 32 === 0) await stream.flow();
  }
  expect(stream.messages[0]?.at).toBeGreaterThan(ENTRIES_PER_SNAPSHOT / 2);
});

test("entries of a busy lease log stay for ttlMs, and are deleted afterwards", async () => {
  await using stream = new ScriptedStream();
  const node = await stream.connect("a");
  (await stream.connect("b")).send(STATUS);
  const firstAfterBurst = async () => {
    for (let count = 0; count < 1.5 * ENTRIES_PER_SNAPSHOT; count += 1) {
      node.send(STATUS);
      if (count % 32 === 0) await stream.flow();
    }
    return stream.messages[0]?.at;
  };
  expect(await firstAfterBurst()).toBe(1);
  await stream.run(TTL_MS);
  expect(await firstAfterBurst()).toBeGreaterThan(ENTRIES_PER_SNAPSHOT);
});

describe("an inconsistent lease log", () => {
  test.each<[string, (stream: ScriptedStream, node: StreamNode) => Promise<unknown>]>([
    [
      "was truncated",
      (stream, node) => {
        stream.messages.pop();
        stream.last -= 1;
        return reconnect(stream, node);
      },
    ],
    [
      "was rewritten",
      (stream, node) => {
        for (const message of stream.messages) message.writtenMs += 1;
        return reconnect(stream, node);
      },
    ],
    ["rejects an entry that it has already delivered", async (_stream, node) => node.client.refuse(2)],
    [
      "delivers an entry that it has already rejected",
      async (_stream, node) => node.client.refuse(node.send(STATUS)),
    ],
  ])("a node gives up its leases if the JetStream log %s", async (_how, change) => {
    await using stream = new ScriptedStream();
    const node = await holder(stream);
    await change(stream, node);
    await stream.flow();
    expect([await node.renew(), (await node.ask(STATUS))?.kind]).toEqual(["noSession", "guarded"]);
    expect(node.warnings).toContainEqual(expect.stringContaining("until ttlMs has passed"));
    expect(stream.entries.filter(({ request }) => request.kind === "lost")).toHaveLength(1);
    await stream.run(1.1 * TTL_MS);
    expect(await node.ask(STATUS)).toEqual({ kind: "ready", maxToken: TOKEN });
    expect(await node.ask(READ)).toEqual({ kind: "read", items: [{ kind: "none" }] });
  });

  test("a node's lease session ends if an already read entry disappears from the JetStream log", async () => {
    await using stream = new ScriptedStream();
    const node = await holder(stream);
    await node.renew();
    await node.client.close();
    stream.deleted.push(stream.messages.pop()?.at ?? 0);
    stream.store("rollcall-lease.default.entry", Buffer.from("from another program"));
    await stream.run(REDIAL_MS.last);
    expect(await node.renew()).toBe("noSession");
    expect(await node.ask(READ)).toEqual({ kind: "read", items: [{ kind: "none" }] });
  });

  test("a node stops applying the lease log at an entry that is missing but was never deleted", async () => {
    await using stream = new ScriptedStream();
    const node = await holder(stream);
    stream.last += 1;
    expect(await node.renew()).toBeUndefined();
    expect(node.calls).toEqual(["connected", "disconnected"]);
  });
});

test("a node that falls behind the lease log's compaction restarts from a snapshot", async () => {
  await using stream = new ScriptedStream();
  stream.maxBytes = 800_000;
  const slow = await holder(stream);
  const busy = await stream.connect("b");
  slow.client.isStalled = true;
  for (let count = 0; count < 1.5 * ENTRIES_PER_SNAPSHOT; count += 1) {
    busy.send(STATUS);
    if (count % 32 === 0) await stream.flow();
  }
  expect(stream.messages[0]?.at).toBeGreaterThan(10);
  slow.client.isStalled = false;
  await stream.run(3 * REDIAL_MS.first);
  expect(slow.calls).toEqual(RECONNECTED);
  expect(slow.warnings).toEqual([expect.stringContaining("only up to 100000 bytes")]);
  expect(await slow.ask(READ)).toMatchObject({ items: [{ vote: { token: TOKEN } }] });
  expect(await slow.renew()).toBe("noSession");
});

test("another node expires an unrenewed lease session, but not before its TTL has passed", async () => {
  await using stream = new ScriptedStream();
  await (await holder(stream)).links.close();
  const other = await stream.connect("b");
  await stream.run(TTL_MS - 1);
  expect(await other.ask(READ)).toMatchObject({ items: [{ kind: "vote", leftMs: 1 }] });
  await stream.run(TTL_MS / 10);
  expect(await other.ask(READ)).toMatchObject({ items: [{ kind: "none" }] });
});

test("a lease request fails if its log entry arrives after the connection's idle timeout", async () => {
  await using stream = new ScriptedStream();
  const node = await holder(stream);
  const id = node.send(STATUS);
  const held = stream.messages.splice(-1);
  await stream.run(SILENCE_MS + 1);
  stream.messages.push(...held);
  await stream.flow();
  expect(node.replies.get(id)).toMatchObject({ kind: "failed" });
  expect(await node.renew()).toBe("kept");
});

test.each([
  ["is left unanswered if the connection closes before the failure is reported", true],
  ["is reported as failed only after a backoff delay", false],
])("a lease request that JetStream rejects %s", async (_label, ends) => {
  await using stream = new ScriptedStream();
  const node = await holder(stream);
  node.client.refuse(99);
  expect(node.replies.has(99)).toBe(false);
  if (ends) await node.client.close();
  await stream.flow();
  await stream.run(REFUSAL_BACKOFF_MS.first);
  expect(node.replies.get(99)).toEqual(ends ? undefined : { kind: "failed", message: "account is full" });
});

test("lease renewal works on a NATS server that is configured with a JetStream domain", async () => {
  await using stream = new ScriptedStream();
  stream.replyPrefix = "domain.account.stream.consumer.1";
  expect(await (await holder(stream)).renew()).toBe("kept");
});

test("the lease driver answers a JetStream heartbeat that says its consumer is stalled", async () => {
  await using stream = new ScriptedStream();
  const { client } = await stream.connect("a");
  client.heartbeat({ "Nats-Consumer-Stalled": "$JS.FC.resume" });
  expect(client.published).toEqual(["$JS.FC.resume"]);
});

test("a NATS server that is too old is reported once, and used after its upgrade", async () => {
  await using stream = new ScriptedStream();
  stream.version = "2.8.4";
  const node = await stream.connect("a");
  await stream.run(REDIAL_MS.last);
  expect([node.calls, node.warnings]).toEqual([[], [expect.stringContaining("2.8.4")]]);
  stream.version = "2.11.0";
  await stream.run(REDIAL_MS.last);
  expect(node.calls).toEqual(["connected"]);
});

test.each([0, 1, 2, 4, 6, 9, 12, 16])(
  "the lease driver leaks nothing if it is closed while connecting (after %d microtasks)",
  async (ticks) => {
    await using stream = new ScriptedStream();
    stream.store("rollcall-lease.default.entry", Buffer.from("unread"));
    const node = new StreamNode(stream, "a");
    for (let tick = 0; tick < ticks; tick += 1) await Promise.resolve();
    await node.links.close();
    await stream.run(REDIAL_MS.last);
    expect([node.calls, node.warnings]).toEqual([[], []]);
  },
);

test("a node stops answering lease requests from a log replica that has diverged", async () => {
  await using stream = new ScriptedStream();
  const node = await holder(stream);
  const before = node.send(READ);
  node.client.refuse(2);
  const lostNote = stream.messages.splice(-1);
  stream.last -= lostNote.length;
  expect(await node.ask(READ)).toEqual({
    kind: "failed",
    message: expect.stringContaining("different copies"),
  });
  expect([node.calls, node.replies.has(before)]).toEqual([RECONNECTED, false]);
  await stream.run(TTL_MS / 4);
  expect(await node.ask(STATUS)).toMatchObject({ kind: "guarded" });
});

test('a late "no leader" error for a successful JetStream write is ignored', async () => {
  await using stream = new ScriptedStream();
  const node = await holder(stream);
  node.client.refuse(2, NO_RESPONDERS);
  expect([await node.renew(), node.calls]).toEqual(["kept", ["connected"]]);
});

test("renewing one lease session does not keep a newer session from expiring", async () => {
  await using stream = new ScriptedStream();
  const older = await holder(stream);
  const younger = await stream.connect("b");
  await younger.hold("y", TOKEN);
  await younger.links.close();
  for (let round = 0; round < 4; round += 1) {
    await stream.run(0.3 * TTL_MS);
    expect(await older.renew()).toBe("kept");
  }
  expect(await older.ask({ kind: "read", names: ["y"] })).toMatchObject({ items: [{ kind: "none" }] });
});
