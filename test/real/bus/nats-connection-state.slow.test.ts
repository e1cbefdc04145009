import { beforeEach, describe, expect, test } from "vitest";
import { NatsBusConnection } from "../../../src/bus/nats/connection.ts";
import {
  followStatuses,
  type NatsCallback,
  type NatsClient,
  type NatsEvent,
  type NatsServerInfo,
} from "../../../src/clients/nats/client.ts";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";

/**
 * A NATS client that the test controls step by step. The client packages allow the event orders tested here, but a real
 * server produces them very rarely.
 */
class ScriptedClient implements NatsClient {
  info: NatsServerInfo | undefined = infoOf(1);
  readonly published: string[] = [];
  readonly callbacks = new Map<string, NatsCallback>();
  readonly #statuses: unknown[] = [];
  #wake: () => void = () => undefined;

  publish(subject: string, _data?: Uint8Array, options?: { reply?: string }): void {
    this.published.push(options?.reply === undefined ? subject : `${subject} → ${options.reply}`);
  }

  subscribe(subject: string, options: { callback: NatsCallback }) {
    this.callbacks.set(subject, options.callback);
    return { unsubscribe: () => void this.callbacks.delete(subject), isClosed: () => false };
  }

  flush(): Promise<void> {
    return new Promise(() => undefined);
  }

  async *status(): AsyncGenerator<unknown> {
    for (;;) {
      while (this.#statuses.length > 0) yield this.#statuses.shift();
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }

  closed(): Promise<unknown> {
    return new Promise(() => undefined);
  }

  async close(): Promise<void> {}

  isClosed(): boolean {
    return false;
  }

  /** Emits a status event, and lets the listener process it. */
  async emitStatus(type: string): Promise<void> {
    this.#statuses.push({ type });
    this.#wake();
    for (let turn = 0; turn < 10; turn += 1) await Promise.resolve();
  }

  deliver(pattern: string, subject: string, text: string, code?: number): void {
    const headers = code === undefined ? undefined : { code };
    this.callbacks.get(pattern)?.(null, { subject, data: Buffer.from(text), headers });
  }
}

function infoOf(clientId: number, serverId = "S"): NatsServerInfo {
  return {
    server_id: serverId,
    server_name: serverId,
    client_id: clientId,
    max_payload: 1_000,
    headers: true,
  };
}

let client: ScriptedClient;
let peer: BusPeer;

beforeEach(async () => {
  client = new ScriptedClient();
  peer = new BusPeer("me@1");
  const options = peer.options({ clock: new VirtualClock() });
  const follow = (take: (event: NatsEvent) => void) => followStatuses(client, take);
  const settings = { ownsClient: false, follow, inbox: "_INBOX.x", advisories: "adv" };
  peer.attach(new NatsBusConnection(client, infoOf(1), options, settings));
  peer.connection.subscribe("t.x");
  await Promise.resolve();
});

describe("state tracking of a NATS connection", () => {
  test("the bus stops publishing when the NATS client disconnects, even before its status event", () => {
    client.info = undefined;
    expect([peer.publish("t.y", "x"), peer.connection.probe("t.y"), peer.connection.connected]).toEqual([
      false,
      false,
      false,
    ]);
    client.info = infoOf(2);
    expect([peer.publish("t.y", "x"), peer.connection.probe("t.y"), peer.connection.connected]).toEqual([
      false,
      false,
      false,
    ]);
    expect([client.published, peer.calls]).toEqual([[], []]);
  });

  test("the NATS adapter adopts a new max_payload from a server INFO message without disconnecting", () => {
    client.info = { ...infoOf(1), max_payload: 2_000 };
    expect(peer.publish("t.y", "x")).toBe(true);
    expect([peer.connection.maxPayload, peer.connection.epoch]).toEqual([2_000, 1]);
  });

  test("the bus reports a reconnect before delivering the new connection's first message", async () => {
    await client.emitStatus("disconnect");
    client.info = infoOf(2);
    client.deliver("t.x", "t.x", "first");
    await client.emitStatus("reconnect");
    expect(peer.calls).toEqual([
      { kind: "status", status: { kind: "disconnected" } },
      { kind: "status", status: { kind: "connected", epoch: 2, serverId: "S" } },
      { kind: "message", subject: "t.x", data: new Uint8Array(Buffer.from("first")) },
    ]);
  });

  test("the NATS adapter reports a disconnect even if the client library reconnected without an event", async () => {
    client.info = infoOf(7, "T");
    client.deliver("t.x", "t.x", "first");
    expect(peer.calls.map((call) => (call.kind === "status" ? call.status.kind : call.kind))).toEqual([
      "disconnected",
      "connected",
      "message",
    ]);
    // A late status event may count as one more reconnect, but must not leave the bus disconnected.
    await client.emitStatus("disconnect");
    await client.emitStatus("reconnect");
    expect([peer.connection.connected, peer.statusKinds.at(-1)]).toEqual([true, "connected"]);
    expect(peer.connection.serverId).toBe("T");
  });

  test("the bus drops messages from an old connection after reporting its disconnect", async () => {
    await client.emitStatus("disconnect");
    client.deliver("t.x", "t.x", "late");
    client.deliver("_INBOX.x.*", "_INBOX.x.1", "", 503);
    expect(peer.calls).toEqual([{ kind: "status", status: { kind: "disconnected" } }]);
  });

  test("the NATS adapter rejects a pending flush when its connection drops", async () => {
    const flush = peer.connection.flush();
    await Promise.all([
      expect(flush).rejects.toMatchObject({ code: "BUS_CLOSED" }),
      client.emitStatus("staleConnection"),
    ]);
  });
});

describe("liveness probe replies and disconnect events", () => {
  test('a liveness probe reports "no responders" only for an empty NATS reply with status 503', () => {
    peer.connection.probe("p.b");
    expect(client.published).toEqual(["p.b → _INBOX.x.1"]);
    client.deliver("_INBOX.x.*", "_INBOX.x.1", "");
    client.deliver("_INBOX.x.*", "_INBOX.x.1", "body", 503);
    client.deliver("_INBOX.x.*", "_INBOX.x.1", "", 500);
    client.deliver("_INBOX.x.*", "_INBOX.x.999", "", 503);
    expect(peer.noResponders).toEqual([]);
    client.deliver("_INBOX.x.*", "_INBOX.x.1", "", 503);
    client.deliver("_INBOX.x.*", "_INBOX.x.1", "", 503);
    expect(peer.noResponders).toEqual(["p.b"]);
  });

  test("the table of pending liveness probes is bounded, and evicts the oldest first", () => {
    for (let index = 0; index < 2_000; index += 1) peer.connection.probe(`p.${index}`);
    for (const reply of client.published.map((line) => line.split(" → ")[1] ?? "")) {
      client.deliver("_INBOX.x.*", reply, "", 503);
    }
    expect(peer.noResponders).toHaveLength(1_024);
    expect(peer.noResponders.at(-1)).toBe("p.1999");
  });

  test("replies to liveness probes sent before a reconnect are ignored", async () => {
    peer.connection.probe("p.b");
    await client.emitStatus("disconnect");
    client.info = infoOf(2);
    await client.emitStatus("reconnect");
    client.deliver("_INBOX.x.*", "_INBOX.x.1", "", 503);
    expect(peer.noResponders).toEqual([]);
  });

  test("the bus ignores NATS disconnect events that are malformed or about its own connection", () => {
    for (const text of ['{"client":{"name":"me@1"}}', '{"client":{}}', "{", "[]", '{"client":{"name":""}}']) {
      client.deliver("adv", "adv", text);
    }
    client.deliver("adv", "adv", '{"client":{"name":"you@1"}}');
    expect(peer.advisories).toEqual(["you@1"]);
  });
});
