import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { eventually } from "../support/eventually.ts";
import type { BusPeer } from "../support/network/bus-peer.ts";

/** What the bus contract tests need from an adapter: connections, and a way to break one. */
export interface BusHarness extends AsyncDisposable {
  connect(name: string, options?: { signal?: AbortSignal }): Promise<BusPeer>;
  /** Drops one peer's connection and blocks reconnects. */
  cut(name: string): void | Promise<void>;
  heal(name: string): void | Promise<void>;
  /** Whether a connection receives the messages that it publishes. */
  readonly echoes: boolean;
}

/** Defines the contract tests that every bus adapter must pass. */
export function describeBus(name: string, makeHarness: () => Promise<BusHarness>): void {
  describe(name, () => {
    let harness: BusHarness;
    beforeEach(async () => {
      harness = await makeHarness();
    });
    afterEach(async () => {
      await harness[Symbol.asyncDispose]();
    });

    const connect = (peer: string): Promise<BusPeer> => harness.connect(peer);
    const pair = (): Promise<[BusPeer, BusPeer]> => Promise.all([connect("a"), connect("b")]);

    describeDelivery(connect, pair, () => harness);
    describeProbes(connect, pair, () => harness);
    describeReconnects(pair, () => harness);
    describeEnds(connect, pair, () => harness);
  });
}

type Connect = (peer: string) => Promise<BusPeer>;
type Pair = () => Promise<[BusPeer, BusPeer]>;
type Get = () => BusHarness;

function describeDelivery(connect: Connect, pair: Pair, get: Get): void {
  test("bus delivers a connection's messages in publish order, across subscriptions", async () => {
    const [a, b] = await pair();
    await b.listen("t.one", "t.two", "u.*");
    const subjects = ["t.one", "u.x", "t.two", "u.y"];
    const sent: string[] = [];
    for (let index = 0; index < 400; index += 1) {
      const subject = subjects[index % subjects.length] ?? "t.one";
      a.publish(subject, `${subject} ${index}`);
      sent.push(`${subject} ${index}`);
    }
    await eventually(() => b.messages.length === sent.length);
    expect(b.texts).toEqual(sent);
    expect(
      b.messages.every(({ subject, data }) => Buffer.from(data).toString().startsWith(`${subject} `)),
    ).toBe(true);
  });

  test("bus delivers a message to every subscriber", async () => {
    const [a, b] = await pair();
    const c = await connect("c");
    await Promise.all([b.listen("t.all"), c.listen("t.*")]);
    a.publish("t.all", "hello");
    await eventually(() => b.messages.length === 1 && c.messages.length === 1);
    expect([b.texts, c.texts]).toEqual([["hello"], ["hello"]]);
  });

  test("a wildcard in a bus subject matches exactly one dot-separated segment", async () => {
    const [a, b] = await pair();
    await b.listen("w.*.z", "end");
    for (const subject of ["w.z", "w.a.z", "w.a.b.z", "w.a.y", "w.b.z", "end"]) a.publish(subject, subject);
    await eventually(() => b.texts.includes("end"));
    expect(b.texts).toEqual(["w.a.z", "w.b.z", "end"]);
  });

  test("bus delivers a message once per matching subscription", async () => {
    const [a, b] = await pair();
    await b.listen("o.x", "o.*", "o.x", "end");
    a.publish("o.x", "x");
    a.publish("o.y", "y");
    a.publish("end", "end");
    await eventually(() => b.texts.includes("end"));
    expect(b.texts).toEqual(["x", "x", "y", "end"]);
  });

  test("a bus connection receives its own messages only if its adapter supports echo", async () => {
    const [a, b] = await pair();
    await Promise.all([a.listen("t.own", "t.back"), b.listen("t.own")]);
    a.publish("t.own", "mine");
    await eventually(() => b.messages.length === 1);
    b.publish("t.back", "back");
    await eventually(() => a.texts.includes("back"));
    expect(a.texts).toEqual(get().echoes ? ["mine", "back"] : ["back"]);
  });

  test("bus delivers binary payloads unchanged", async () => {
    const [a, b] = await pair();
    await b.listen("bytes");
    const all = Uint8Array.from({ length: 256 * 3 }, (_, index) => (index * 7) & 0xff);
    const tricky = Buffer.from("\r\nPUB x 1\r\nMSG \0\r\n-ERR 'x'\r\n");
    a.connection.publish("bytes", all);
    a.connection.publish("bytes", tricky);
    await eventually(() => b.messages.length === 2);
    expect(b.messages.map(({ data }) => Buffer.from(data).toString("hex"))).toEqual([
      Buffer.from(all).toString("hex"),
      tricky.toString("hex"),
    ]);
  });

  test("bus accepts messages of up to maxPayload bytes, and rejects larger ones", async () => {
    const [a, b] = await pair();
    await b.listen("big");
    const limit = a.connection.maxPayload;
    expect(limit).toBeGreaterThanOrEqual(65_536);
    const largest = new Uint8Array(limit).fill(0x5a);
    expect(a.connection.publish("big", new Uint8Array(limit + 1))).toBe(false);
    expect(a.connection.publish("big", largest)).toBe(true);
    expect(a.publish("big", "after")).toBe(true);
    await eventually(() => b.messages.length === 2);
    expect(b.messages[0]?.data.length).toBe(limit);
    expect(Buffer.compare(b.messages[0]?.data ?? new Uint8Array(), largest)).toBe(0);
    expect(b.texts[1]).toBe("after");
    expect(a.connection.epoch).toBe(1);
  });

  test("bus delivers no messages on a subject after unsubscribe", async () => {
    const [a, b] = await pair();
    await b.listen("t.off", "end");
    a.publish("t.off", "one");
    await eventually(() => b.messages.length === 1);
    b.connection.unsubscribe("t.off");
    await b.connection.flush();
    a.publish("t.off", "two");
    a.publish("end", "end");
    await eventually(() => b.texts.includes("end"));
    expect(b.texts).toEqual(["one", "end"]);
  });

  test("a subscriber receives all messages published after it has flushed its subscription", async () => {
    const [a, b] = await pair();
    for (let round = 0; round < 20; round += 1) {
      await b.listen(`f.${round}`);
      a.publish(`f.${round}`, `${round}`);
    }
    await eventually(() => b.messages.length === 20);
  });
}

function describeProbes(connect: Connect, pair: Pair, get: Get): void {
  test('a liveness probe of a bus subject without subscribers reports "no responders"', async () => {
    const a = await connect("a");
    expect(a.connection.probe("p.nobody")).toBe(true);
    await eventually(() => a.noResponders.length === 1);
    expect(a.noResponders).toEqual(["p.nobody"]);
  });

  test("a liveness probe of a bus subject with a subscriber reports nothing, and is not delivered as a message", async () => {
    const [a, b] = await pair();
    await b.listen("p.b", "p.*");
    a.connection.probe("p.b");
    a.connection.probe("q.nobody");
    a.publish("p.b", "after");
    await eventually(() => a.noResponders.includes("q.nobody") && b.messages.length === 2);
    expect(a.noResponders).toEqual(["q.nobody"]);
    expect(b.texts).toEqual(["after", "after"]);
  });

  test("concurrent liveness probes report exactly the bus subjects that have no subscriber", async () => {
    const [a, b] = await pair();
    // A shared server may still have the previous test's subscription to "p.*".
    await b.listen("many.7");
    for (let index = 0; index < 50; index += 1) a.connection.probe(`many.${index}`);
    await eventually(() => a.noResponders.length === 49);
    expect([...a.noResponders].sort()).toEqual(
      Array.from({ length: 50 }, (_, index) => `many.${index}`)
        .filter((subject) => subject !== "many.7")
        .sort(),
    );
  });

  test('a liveness probe of a disconnected peer reports "no responders"', async () => {
    const [a, b] = await pair();
    await b.listen("p.b");
    await get().cut("b");
    await eventually(() => {
      a.connection.probe("p.b");
      return a.noResponders.includes("p.b");
    });
  });
}

function describeReconnects(pair: Pair, get: Get): void {
  const drop = async (peer: BusPeer): Promise<void> => {
    await get().cut(peer.name);
    await eventually(() => !peer.connection.connected);
    await eventually(() => peer.statusKinds.at(-1) === "disconnected");
  };
  const restore = async (peer: BusPeer): Promise<void> => {
    await get().heal(peer.name);
    await eventually(() => peer.connection.connected);
  };

  test("a disconnected bus connection refuses publish, probe and flush", async () => {
    const [a] = await pair();
    await drop(a);
    expect(a.publish("t.x", "lost")).toBe(false);
    expect(a.connection.probe("t.x")).toBe(false);
    await expect(a.connection.flush()).rejects.toMatchObject({ code: "BUS_CLOSED" });
    expect(a.statusKinds).toEqual(["disconnected"]);
  });

  test("a pending flush rejects when the bus connection drops", async () => {
    const [a] = await pair();
    const outcome = await new Promise<unknown>((resolve) => {
      const again = (): void => {
        a.connection.flush().then(again, resolve);
      };
      again();
      void get().cut("a");
    });
    expect(outcome).toMatchObject({ code: "BUS_CLOSED" });
  });

  test("a bus reconnect restores all subscriptions, including those added while disconnected", async () => {
    const [a, b] = await pair();
    await b.listen("t.kept");
    await drop(b);
    b.connection.subscribe("t.new");
    await restore(b);
    expect(b.connection.epoch).toBe(2);
    await b.connection.flush();
    a.publish("t.kept", "kept");
    a.publish("t.new", "new");
    await eventually(() => b.messages.length === 2);
    expect(b.statuses).toEqual([
      { kind: "disconnected" },
      { kind: "connected", epoch: 2, serverId: b.connection.serverId },
    ]);
  });

  test("bus reports a reconnect before delivering new messages, and never delivers missed ones", async () => {
    const [a, b] = await pair();
    await b.listen("t.n");
    for (let round = 1; round <= 2; round += 1) {
      await drop(b);
      a.publish("t.n", "missed");
      await a.connection.flush();
      await get().heal("b");
      await eventually(() => {
        a.publish("t.n", `again ${round}`);
        return b.texts.includes(`again ${round}`);
      });
    }
    expect(b.texts).not.toContain("missed");
    let isUp = true;
    for (const call of b.calls) {
      if (call.kind === "status") isUp = call.status.kind === "connected";
      else expect(isUp).toBe(true);
    }
    expect(b.statusKinds).toEqual(["disconnected", "connected", "disconnected", "connected"]);
    expect(b.connection.epoch).toBe(3);
  });

  test("bus keeps a sender's messages in order across the sender's reconnects", async () => {
    const [a, b] = await pair();
    await b.listen("t.seq");
    let count = 0;
    const send = (): void => {
      const text = `${a.connection.epoch} ${count}`;
      if (a.publish("t.seq", text)) count += 1;
    };
    for (let round = 0; round < 2; round += 1) {
      const target = b.messages.length + 50;
      await eventually(() => {
        send();
        return b.messages.length >= target;
      });
      // Send in the same tick as the disconnect, then keep sending until the connection is back.
      for (let extra = 0; extra < 20; extra += 1) send();
      void get().cut("a");
      await eventually(() => {
        send();
        return !a.connection.connected;
      });
      void get().heal("a");
      await eventually(() => {
        send();
        return b.texts.at(-1)?.startsWith(`${round + 2} `) === true;
      });
    }
    const seen = b.texts.map((text) => text.split(" ").map(Number));
    for (const [index, [epoch = 0, number = 0]] of seen.entries()) {
      const [lastEpoch = 0, lastNumber = -1] = seen[index - 1] ?? [];
      expect(epoch).toBeGreaterThanOrEqual(lastEpoch);
      expect(number).toBeGreaterThan(lastNumber);
    }
    expect(seen.at(-1)?.[0]).toBe(3);
  });
}

function describeEnds(connect: Connect, pair: Pair, get: Get): void {
  test("closing a bus connection sends its pending messages and stops all callbacks", async () => {
    const [a, b] = await pair();
    await Promise.all([b.listen("t.last"), a.listen("t.to-a")]);
    for (let index = 0; index < 200; index += 1) a.publish("t.last", `${index}`);
    a.connection.probe("t.nobody");
    const before = a.calls.length;
    await Promise.all([a.connection.close(), a.connection.close()]);
    await a.connection.close();
    b.publish("t.to-a", "late");
    await b.connection.flush();
    await eventually(() => b.messages.length === 200);
    expect(b.texts.at(-1)).toBe("199");
    expect(a.calls.length).toBe(before);
  });

  test("a closed bus connection refuses publish, probe and flush", async () => {
    const [a] = await pair();
    await a.connection.close();
    expect(a.connection.connected).toBe(false);
    expect(a.publish("t.x", "x")).toBe(false);
    expect(a.connection.probe("t.x")).toBe(false);
    a.connection.subscribe("t.x");
    a.connection.unsubscribe("t.x");
    await expect(a.connection.flush()).rejects.toMatchObject({ code: "BUS_CLOSED" });
  });

  test('a liveness probe of a peer that closed its bus connection reports "no responders"', async () => {
    const [a, b] = await pair();
    await b.listen("p.b");
    await b.connection.close();
    await eventually(() => {
      a.connection.probe("p.b");
      return a.noResponders.includes("p.b");
    });
  });

  test("a disconnected bus connection closes without waiting for a reconnect", async () => {
    const [a] = await pair();
    await get().cut("a");
    await eventually(() => !a.connection.connected);
    await a.connection.close();
    const calls = a.calls.length;
    await get().heal("a");
    const c = await connect("c");
    await c.connection.flush();
    expect(a.calls.length).toBe(calls);
  });

  test("bus connect rejects with the abort reason if its signal is already aborted", async () => {
    const reason = new Error("no longer wanted");
    await expect(get().connect("late", { signal: AbortSignal.abort(reason) })).rejects.toBe(reason);
  });

  test("bus connections to the same server report the same server id", async () => {
    const [a, b] = await pair();
    expect(a.connection.serverId).toBe(b.connection.serverId);
    expect(a.connection.serverId).not.toBe("");
    expect([a.connection.epoch, a.connection.connected]).toEqual([1, true]);
  });
}
