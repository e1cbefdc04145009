import { expect, test } from "vitest";
import { Programs } from "../../../support/docs/sample-runner.ts";
import { eventually } from "../../../support/eventually.ts";
import { ownedPerTest } from "../../../support/per-test.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { busAt, CLUSTER, range, startSite, untilJoined } from "./sites.ts";

const keep = ownedPerTest();

/** A node that subscribes to two topics, and prints its counts whenever it gets "report". */
const SUBSCRIBER = `
import { createPubSub, natsBus, startNode } from "rollcall";
const [cluster, servers, mode] = process.argv.slice(2);
const logger = { debug() {}, info() {}, warn() {}, error() {} };
const node = await startNode({ cluster, name: "slow", bus: natsBus({ servers }), logger });
const topics = createPubSub(node, { routing: "bus" });
let received = 0;
const listener = () => {
  received += 1;
  if (mode === "flooded") return new Promise(() => {});
};
for (const topic of ["0", "1"]) topics.subscribe(topic, listener, { mailbox: 10 });
topics.subscribe("report", () => console.log("dropped", node.stats().messages.mailboxFull, "received", received));
topics.subscribe("gaps", () => console.log("gaps " + node.stats().topicGaps));
await node.settled();
console.log("subscribed");
`;

const MESSAGES = 500;

async function floodWith(mode: "stopped" | "flooded") {
  // A stopped subscriber is sent several times what the server buffers for one client.
  const picture = new Uint8Array(mode === "stopped" ? 40_000 : 100);
  const server = keep(await NatsServer.start({ config: 'max_pending: 4MB\nwrite_deadline: "4s"' }));
  const programs = new Programs("slow-subscriber");
  keep({ [Symbol.asyncDispose]: async () => programs.end() });
  const publisher = keep(await startSite("publisher", busAt(server)));
  const healthy = keep(await startSite("healthy", busAt(server)));
  const received: number[] = [];
  const receiver = healthy.node.spawn((message) => void received.push((message as { n: number }).n));
  for (const topic of ["0", "1"]) healthy.topics.subscribe(topic, receiver);
  const slow = programs.run("slow", SUBSCRIBER, CLUSTER, server.url, mode);
  await slow.says("subscribed");
  await untilJoined(publisher, healthy);
  if (mode === "stopped") slow.signal("SIGSTOP");
  for (let n = 0; n < MESSAGES; n += 1) {
    publisher.topics.broadcast(String(n % 2), { n, picture });
    // The healthy node shares this process with the publisher, and must get its turns.
    if (n % 25 === 24) await eventually(() => received.length > n);
  }
  expect(received).toEqual(range(MESSAGES));
  expect([...publisher.downs, ...healthy.downs].filter((name) => name !== "slow")).toEqual([]);
  expect([publisher, healthy].map(({ node }) => node.stats().reconnects + node.stats().topicGaps)).toEqual([
    0, 0,
  ]);
  return { server, publisher, slow };
}

test("a stopped subscriber costs others no message, then counts a gap and receives again", async () => {
  const { publisher, server, slow } = await floodWith("stopped");
  await eventually(() => server.log.includes("Slow Consumer"));
  slow.signal("SIGCONT");
  await eventually(() => {
    publisher.topics.broadcast("gaps", null);
    return slow.output.includes("gaps 1");
  });
});

test("a flooded subscriber drops and counts only its own messages", async () => {
  const { publisher, slow } = await floodWith("flooded");
  publisher.topics.broadcast("report", null);
  await slow.says("received");
  // Each of the two listeners hangs on its first message, and has ten more in its mailbox.
  expect(slow.lines.at(-1)).toBe(`dropped ${MESSAGES - 22} received 2`);
  expect(publisher.downs).toEqual([]);
});
