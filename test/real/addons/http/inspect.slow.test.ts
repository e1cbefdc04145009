import { once } from "node:events";
import { expect, test, vi } from "vitest";
import { parseTokens } from "../../../../src/http.ts";
import { defineObject } from "../../../../src/index.ts";
import { eventually } from "../../../support/eventually.ts";
import { HttpClient } from "../../../support/http/http-client.ts";
import { ServiceFixture } from "../../../support/http/service-fixture.ts";

test("/v1/inspect applies and checks its options", async () => {
  await using fixture = await ServiceFixture.start();
  const { client, node } = await fixture.serve({}, { name: "web" });
  for (let count = 0; count < 20; count += 1) node.spawn(function player() {});
  node.spawn(function lobby() {});
  expect((await client.get("/v1/inspect?node=web&limit=1&windowMs=0&timeoutMs=9000")).body).toMatchObject({
    nodes: [{ id: node.id, status: "ok" }],
    counts: [{ label: "player", count: 20 }],
  });
  expect((await client.get("/v1/inspect?node=other&windowMs=0")).body["nodes"]).toEqual([]);
  for (const query of ["limit=0", "limit=101", "windowMs=10001", "timeoutMs=soon", "node="])
    expect((await client.get(`/v1/inspect?${query}`)).status, query).toBe(400);
  const foreign = new HttpClient(client.url, { origin: "https://other.example" });
  expect((await foreign.get("/v1/inspect")).status).toBe(403);
});

test("only admins may inspect if the server has tokens", async () => {
  await using fixture = await ServiceFixture.start();
  const tokens = parseTokens("read=read-0123456789ab,write=write-0123456789ab,admin=admin-0123456789ab");
  const { client } = await fixture.serve({ tokens });
  const clients = tokens.map(({ token }) => new HttpClient(client.url, { authorization: `Bearer ${token}` }));
  for (const path of ["/v1/inspect", "/v1/%69nspect"]) {
    const answers = await Promise.all([client, ...clients].map((each) => each.get(`${path}?windowMs=0`)));
    expect(answers.map(({ status }) => status)).toEqual([401, 403, 403, 200]);
  }
  expect((await client.get("/openapi.json")).body["paths"]).toMatchObject({
    "/v1/inspect": { get: { security: [{ bearer: ["admin"] }] } },
  });
});

test("a read token shows the metadata of names and members", async () => {
  await using fixture = await ServiceFixture.start();
  const { client, node } = await fixture.serve({ tokens: parseTokens("read=read-0123456789ab") });
  await node.names.register("printer", node.spawn(), { meta: { floor: 2 } });
  await node.groups.join("office", node.spawn(), { meta: { desk: 7 } });
  const reader = new HttpClient(client.url, { authorization: "Bearer read-0123456789ab" });
  expect((await reader.get("/v1/names/printer")).body).toMatchObject({ meta: { floor: 2 } });
  expect((await reader.get("/v1/groups/office/members")).body).toMatchObject({
    items: [{ meta: { desk: 7 } }],
  });
});

test("an inspection counts as a wait, and aborts with its request", async () => {
  await using fixture = await ServiceFixture.start();
  const { client, node } = await fixture.serve({ limits: { waits: 1 } });
  const inspect = vi.spyOn(node, "inspect");
  const controller = new AbortController();
  const request = fetch(`${client.url}/v1/inspect?windowMs=10000`, { signal: controller.signal });
  await eventually(() => inspect.mock.calls.length === 1);
  expect((await client.get("/v1/inspect")).body["code"]).toBe("LIMIT_EXCEEDED");
  controller.abort();
  await expect(request).rejects.toThrow();
  await expect(inspect.mock.results[0]?.value).rejects.toBeDefined();
  expect((await client.get("/v1/inspect?windowMs=0")).status).toBe(200);
});

test("/v1/application counts each refusal once, and no message without a receiver", async () => {
  await using fixture = await ServiceFixture.start();
  const { client, node } = await fixture.serve({}, { limits: { mailbox: 2 } });
  const { pid } = node.spawn(async () => {});
  for (let count = 0; count < 10; count += 1) node.send(pid, count);
  node.send(node.spawn().pid, "unread");
  const gate = new EventTarget();
  const opened = once(gate, "open").then(() => {});
  const Cart = defineObject("cart", {
    state: () => ({}),
    calls: { add: () => opened },
    reads: { size: () => 0 },
  });
  node.host(Cart);
  const calls: Promise<unknown>[] = [];
  await node.object(Cart, "a").size();
  for (let count = 0; count < 6; count += 1) {
    calls.push(
      node
        .object(Cart, "a")
        .add()
        .catch(() => "refused"),
    );
    // Lets the call reach the object, so that its mailbox fills, and not that of its host.
    await node.object(Cart, "b").size();
  }
  gate.dispatchEvent(new Event("open"));
  const refused = (await Promise.all(calls)).filter((result) => result === "refused").length;
  expect(node.stats().objects.byType["cart"]?.refusals).toEqual({ mailbox: refused });
  expect(node.stats().discarded).toMatchObject({ mailboxFull: 8, noReceiver: 1 });
  expect((await client.get("/v1/application")).body["nodes"]).toMatchObject([
    { refused: { total: 8 + refused } },
  ]);
});
