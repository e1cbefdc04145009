import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { z } from "zod";
import { createChannels } from "../../../../src/channels.ts";
import { createPubSub, natsBus, type PubSub } from "../../../../src/index.ts";
import { eventually } from "../../../support/eventually.ts";
import { type Served, ServiceFixture } from "../../../support/http/service-fixture.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";

let fixture: ServiceFixture;
let gateway: Served;
let app: Served;

beforeAll(async () => {
  fixture = await ServiceFixture.start();
  gateway = await fixture.serve();
  app = await fixture.serve();
});

afterAll(() => fixture[Symbol.asyncDispose]());

const publish = (topic: string, query: string, message: unknown, via = gateway) =>
  via.client.ask("POST", `/v1/topics/${encodeURIComponent(topic)}/publish${query}`, { message });

function collect(pubsub: PubSub<never, unknown>, topic: string): unknown[] {
  const received: unknown[] = [];
  pubsub.subscribe(topic, (message) => void received.push(message));
  return received;
}

test("a request reaches the default pub-sub, and reports when it has reached nobody", async () => {
  const received = collect(createPubSub(app.node), "news");
  await app.node.settled();
  expect(await publish("sports", "", 1)).toMatchObject({ status: 202, body: { nodes: 0 } });
  expect(await publish("news", "?pubsub=other", 2)).toMatchObject({ body: { nodes: 0 } });
  const toGroup = await gateway.client.ask("POST", "/v1/groups/news/publish", { message: 3 });
  expect(toGroup).toMatchObject({ status: 202, body: { members: 0 } });
  expect(await publish("news", "", 4)).toMatchObject({ status: 202, body: { nodes: 1 } });
  await eventually(() => received.length > 0);
  expect(received).toEqual([4]);
});

describe.each([
  { routing: "table", nodes: 1 },
  { routing: "bus", nodes: null },
] as const)("with routing $routing", ({ routing, nodes }) => {
  test("subscribers get each message that fits their schema once, through any server", async () => {
    const topic = "news/é.*:1";
    const received = collect(createPubSub(app.node, { name: routing, routing, messages: z.number() }), topic);
    await app.node.settled();
    // The node announces its routing at the end of the first barrier.
    await app.node.settled();
    const query = `?pubsub=${routing}`;
    expect(await publish(topic, query, 0, app)).toMatchObject({ status: 202, body: { nodes } });
    for (const message of [1, "refused", 2])
      expect(await publish(topic, query, message)).toMatchObject({ status: 202, body: { nodes } });
    await eventually(() => received.includes(2));
    expect(received).toEqual([0, 1, 2]);
  });

  test("clients reach a prefix's subscribers only through a topic", async () => {
    const name = `prefix-${routing}`;
    const messages = createPubSub(app.node, { name, routing }).matching({ prefix: "" }).messages();
    await app.node.settled();
    await app.node.settled();
    const group = `/groups/${encodeURIComponent(`pubsub:^${name}:`)}`;
    const session = await gateway.client.openSession();
    for (const path of [group, `${group}unused`]) {
      expect((await session.ask("PUT", path)).status).toBe(403);
      expect((await gateway.client.ask("POST", `/v1${path}/publish`, { message: 0 })).status).toBe(403);
    }
    if (routing === "table")
      await gateway.client.ask("POST", `/v1/groups/pubsub:${name}:/publish`, { message: 0 });
    expect(await publish("news", `?pubsub=${name}`, 1)).toMatchObject({ body: { nodes } });
    expect((await messages.next()).value).toEqual({ topic: "news", message: 1 });
  });

  test("the topics of channels are forbidden", async () => {
    const name = `talk-${routing}`;
    const channels = createChannels(app.node, { name, routing, connect: () => ({ id: "ann" }) });
    await app.node.settled();
    expect(await publish("room:1", `?pubsub=${name}`, 1)).toMatchObject({ status: 403 });
    await channels.close();
  });
});

test("a server that has used the bus still reaches subscribers whose routing has changed to table", async () => {
  const former = await fixture.serve();
  createPubSub(former.node, { name: "changed", routing: "bus" });
  await eventually(() => gateway.node.groups.count("pubsub:changed:") > 0);
  await publish("news", "?pubsub=changed", 0);
  await former.node.stop();
  await eventually(() => app.node.nodes().length === 2);
  const received = collect(createPubSub(app.node, { name: "changed" }), "news");
  const orders = createPubSub(app.node, { name: "changed" }).matching({ prefix: "orders:" }).messages();
  await Promise.all([gateway.node.settled(), app.node.settled()]);
  expect(await publish("news", "?pubsub=changed", 1)).toMatchObject({ body: { nodes: null } });
  await eventually(() => received.length === 1);
  await publish("orders:7", "?pubsub=changed", 2);
  expect((await orders.next()).value).toEqual({ topic: "orders:7", message: 2 });
});

test("an invalid topic, pub-sub name or query parameter is refused", async () => {
  expect(await publish("x".repeat(401), "", 1)).toMatchObject({ status: 400 });
  for (const query of ["?pubsub=a:b", "?pubsub=", "?name=users"])
    expect(await publish("news", query, 1), query).toMatchObject({ status: 400 });
});

test("a request fails if NATS denies the server the subjects of topics", async () => {
  await using nats = await NatsServer.start({
    config: `authorization { users = [
      { user: app, password: secret }
      { user: gateway, password: secret, permissions: { publish: { deny: "rc.*.topic.>" } } }
    ] }`,
  });
  await using own = await ServiceFixture.start();
  const serveAs = (user: string) =>
    own.serve({}, { bus: natsBus({ servers: nats.url, user, pass: "secret" }) });
  const denied = await serveAs("gateway");
  createPubSub((await serveAs("app")).node, { routing: "bus" });
  await eventually(() => denied.node.groups.count("pubsub:default:") > 0);
  for (const message of [1, 2])
    expect(await publish("news", "", message, denied)).toMatchObject({ status: 500 });
  expect(await denied.client.ask("GET", "/readyz")).toMatchObject({ status: 503 });
});
