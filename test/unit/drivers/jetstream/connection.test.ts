import { setImmediate as settle } from "node:timers/promises";
import type { StreamInfo } from "nats";
import { expect, test, vi } from "vitest";
import type { GreetedServer } from "../../../../src/drivers/jetstream/connect.ts";
import { JetstreamConnection } from "../../../../src/drivers/jetstream/connection.ts";
import { checkJetstreamLeases } from "../../../../src/drivers/jetstream/options.ts";
import { planOf } from "../../../../src/drivers/jetstream/stream.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";

async function open(version = "2.11.0") {
  const cleanup = { statuses: vi.fn(), sockets: vi.fn() };
  const clock = new VirtualClock();
  const plan = planOf("b");
  const config = {
    name: plan.stream,
    subjects: [plan.subjects],
    num_replicas: 3,
    retention: "limits",
    discard: "new",
  };
  const info = { config, state: { first_seq: 1, deleted: [2] } } as StreamInfo;
  const manager = {
    streams: { info: vi.fn(async () => info), purge: vi.fn(async () => ({ purged: 4 })) },
    consumers: { add: vi.fn() },
  };
  const callbacks = new Map<string, (error: null, message: object) => void>();
  let end = (): void => undefined;
  const client = {
    info: { version, cluster: "c" },
    closed: () =>
      new Promise<void>((resolve) => {
        end = resolve;
      }),
    close: vi.fn(async () => end()),
    isClosed: () => false,
    status: () => ({ async *[Symbol.asyncIterator]() {}, stop: cleanup.statuses }),
    protocol: { transport: { socket: { destroy: cleanup.sockets } } },
    flush: vi.fn(async () => undefined),
    publish: vi.fn(),
    subscribe: (subject: string, { callback }: { callback(): void }) => callbacks.set(subject, callback),
    jetstreamManager: async () => manager,
  };
  const handlers = { onMessage: vi.fn(), onRefused: vi.fn(), onForbidden: vi.fn(), onEnd: vi.fn() };
  const { nats } = checkJetstreamLeases({ servers: "nats://127.0.0.1:1" });
  const settings = {
    nats,
    bucket: "b",
    plan,
    hasFlowControl: true,
    clientName: "a",
    inbox: "in",
    silentMs: 1_500,
    clock,
  };
  const connection: JetstreamConnection = Reflect.construct(JetstreamConnection, [
    client,
    settings,
    handlers,
  ]);
  const own = { address: nats.servers[0] } as GreetedServer;
  const servers = { nats, clock, own, clientName: "a", greet: vi.fn() };
  const check = await connection.checkStream(servers, false, false);
  await connection.read(info, 0);
  const receive = (message: object) =>
    callbacks.get("in.log")?.(null, { data: new Uint8Array(), ...message });
  const deliver = (at: number, delivered: number, subject = "b.entry", prefix = "$JS.ACK") =>
    receive({ subject, reply: `${prefix}.stream.consumer.1.${at}.${delivered}.7000000.0` });
  const heartbeat = (headers: Record<string, string>, reply = "") =>
    receive({ reply, headers: { code: 100, get: (key: string) => headers[key] ?? "" } });
  const acknowledge = (id: number, text: string, code = 0) =>
    callbacks.get("in.ack.*")?.(null, {
      subject: `in.ack.${id}`,
      data: Buffer.from(text),
      headers: { code },
    });
  const read = () =>
    handlers.onMessage.mock.calls.map(([{ kind, at, writtenMs }]) => `${kind} ${at} ${writtenMs}`);
  const ends = () => handlers.onEnd.mock.calls.flat();
  return {
    acknowledge,
    cleanup,
    check,
    client,
    clock,
    connection,
    deliver,
    ends,
    handlers,
    heartbeat,
    manager,
    read,
  };
}

test("a NATS server that is too old is refused, and one with known bugs causes a warning", async () => {
  expect((await open("2.8.4")).check.kind).toBe("refused");
  expect((await open("2.10.22")).check).toMatchObject({ warnings: [expect.stringContaining("2.10.22")] });
  expect((await open("2.10.23")).check).toMatchObject({ warnings: [] });
});

test("JetStream messages are delivered with their sequence number and timestamp", async () => {
  const { deliver, manager, read } = await open();
  deliver(5, 1);
  deliver(6, 2, "b.part", "$JS.ACK.domain.account");
  deliver(7, 3, "b.entry", "other.ACK");
  expect(read()).toEqual(["entry 5 7", "part 6 7"]);
  expect(manager.consumers.add.mock.calls[0]?.[1]).toMatchObject({ opt_start_seq: 1, flow_control: true });
});

test("a JetStream connection closes when a delivered message goes missing", async () => {
  const { client, deliver, ends, read } = await open();
  deliver(1, 1);
  deliver(3, 3);
  deliver(2, 2);
  expect([read(), ends()]).toEqual([["entry 1 7"], ["a part of the log was lost in transit"]]);
  expect(client.close).toHaveBeenCalled();
});

test("a gap in JetStream sequence numbers is skipped only if the stream lists the messages as deleted", async () => {
  const { deliver, ends, read } = await open();
  for (const [index, at] of [1, 3, 5].entries()) deliver(at, index + 1);
  await settle();
  expect([read(), ends()]).toEqual([["entry 1 7", "entry 3 7"], ["this copy of the log is incomplete"]]);
});

test("an unexplained gap in JetStream sequence numbers closes the connection", async () => {
  const { deliver, ends, manager } = await open();
  manager.streams.info.mockRejectedValue(new Error("timeout"));
  deliver(1, 1);
  deliver(3, 2);
  await settle();
  expect(ends()).toEqual([expect.stringMatching(/missing.*timeout/)]);
});

test("a JetStream heartbeat reveals that the last message was lost in delivery", async () => {
  const { client, deliver, ends, heartbeat } = await open();
  deliver(1, 1);
  heartbeat({}, "flow");
  heartbeat({ "Nats-Consumer-Stalled": "stalled" });
  heartbeat({ "Nats-Last-Consumer": "1" });
  expect([client.publish.mock.calls, ends()]).toEqual([[["flow"], ["stalled"]], []]);
  heartbeat({ "Nats-Last-Consumer": "2" });
  expect(ends()).toEqual(["the end of the log was lost in transit"]);
});

test("a JetStream connection closes when no message has arrived within its idle timeout", async () => {
  const { clock, ends, heartbeat } = await open();
  clock.advanceBy(1_000);
  heartbeat({});
  clock.advanceBy(1_499);
  expect(ends()).toEqual([]);
  clock.advanceBy(1);
  expect(ends()).toEqual(["the stream stopped answering"]);
});

test("a lease log entry that JetStream rejects is reported asynchronously, with its id", async () => {
  const { acknowledge, client, clock, connection, handlers } = await open();
  const data = Uint8Array.of(1);
  connection.publish("entry", data, 0);
  expect(client.publish).toHaveBeenCalledWith("rollcall-lease.b.entry", data, { reply: "in.ack.0" });
  acknowledge(0, '{"seq":1}');
  acknowledge(11, "", 503);
  acknowledge(12, '{"error":{"err_code":10077}}');
  client.publish.mockImplementation(() => {
    throw new Error("too large");
  });
  connection.publish("part", data);
  connection.publish("entry", data, 13);
  expect(handlers.onRefused).toHaveBeenCalledTimes(2);
  clock.runNext();
  expect(handlers.onRefused.mock.calls.map(([id, { code }]) => [id, code])).toEqual([
    [11, 503],
    [12, 10_077],
    [13, undefined],
  ]);
});

test("purging the JetStream lease stream deletes the entries before the given sequence number", async () => {
  const { connection, manager } = await open();
  expect(await connection.purgeBefore(5)).toBe(4);
  expect(manager.streams.purge).toHaveBeenCalledWith("rollcall-lease-b", { seq: 5 });
});

test("closing a JetStream connection flushes it, releases its resources once, and stops all traffic", async () => {
  const { acknowledge, cleanup, client, clock, connection, handlers } = await open();
  await connection.close();
  connection.publish("entry", Uint8Array.of(1), 1);
  acknowledge(1, "", 503);
  for (const step of [client.flush, client.close, cleanup.statuses, cleanup.sockets, handlers.onEnd])
    expect(step).toHaveBeenCalledOnce();
  expect([clock.pending, client.publish.mock.calls, handlers.onRefused.mock.calls]).toEqual([0, [], []]);
});
