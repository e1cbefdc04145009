import { beforeAll, expect, onTestFinished, test } from "vitest";
import { natsBus, startNode } from "../../../src/index.ts";
import { jetstreamLeases } from "../../../src/jetstream.ts";
import { eventually, WAIT_TIMEOUT_MS } from "../../support/eventually.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

let nats: NatsServer;

beforeAll(async () => {
  nats = await NatsServer.start({ jetstream: true });
  return () => nats[Symbol.asyncDispose]();
});

async function start() {
  const node = await startNode({
    cluster: "moves",
    bus: natsBus({ servers: nats.url }),
    leases: jetstreamLeases({ servers: nats.url, replicas: 1 }),
    logger: { debug() {}, info() {}, warn() {}, error: console.error },
    limits: { callMs: WAIT_TIMEOUT_MS },
  });
  onTestFinished(() => node.stop());
  return node;
}

test.each([false, true])(
  "a singleton with strict: %s moves with all messages in order (guarantees N1, N2, N3, N6)",
  async (strict) => {
    const [leaves, stays, client] = [await start(), await start(), await start()];
    const to = strict ? { strictName: "job" } : { name: "job" };
    const sent: number[] = [];
    const handled: unknown[] = [];
    const calls: Promise<unknown>[] = [];
    const sendMore = (): void => {
      for (let pair = 0; pair < 20; pair += 1) {
        client.send(to, sent.push(sent.length + 1));
        calls.push(client.call(to, sent.push(sent.length + 1)));
      }
    };
    const job = () => ({
      handle: (message: unknown) => handled.push(message),
      async stop() {
        sendMore();
        await leaves.settled();
        sendMore();
      },
    });
    await leaves.singleton("job", job, { strict }).ready();
    const standby = stays.singleton("job", job, { strict });
    await Promise.all([leaves.settled(), stays.settled()]);
    sendMore();
    await Promise.all(calls);
    await leaves.drain();
    sendMore();
    await standby.ready();
    expect([standby.runsHere, standby.holder]).toEqual([true, expect.stringContaining(stays.id)]);
    await Promise.all(calls);
    expect(handled).toEqual(sent);
  },
);

test("calls that a draining node never began have the outcome none (guarantee N4)", async () => {
  const [leaves, client] = [await start(), await start()];
  const { pid } = leaves.spawn(() => "answered");
  await eventually(() => client.nodes().length === 2);
  const outcomes = new Set<unknown>([await client.call(pid, 0)]);
  const drained = leaves.drain();
  while (client.nodes().length > 1) outcomes.add(await client.call(pid, 0).catch(({ outcome }) => outcome));
  await drained;
  outcomes.delete("none");
  expect([...outcomes]).toEqual(["answered"]);
});
