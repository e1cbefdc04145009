import { afterAll, beforeAll, expect, test } from "vitest";
import { createChannels } from "../../../../src/channels.ts";
import { parseTokens } from "../../../../src/http.ts";
import { createPresence, createPubSub, defineObject } from "../../../../src/index.ts";
import { eventually } from "../../../support/eventually.ts";
import { HttpClient } from "../../../support/http/http-client.ts";
import { ServiceFixture } from "../../../support/http/service-fixture.ts";

const ROLES = ["read", "write", "admin"];
const tokens = parseTokens(ROLES.map((role) => `${role}=${role.repeat(4)}`).join());
const PRESENCE = "presence:talk:secret-room";

let fixture: ServiceFixture;
let clusters = 0;
beforeAll(async () => {
  fixture = await ServiceFixture.start();
});
afterAll(() => fixture[Symbol.asyncDispose]());

async function start() {
  const { node, service } = await fixture.serve({ tokens }, { cluster: `rooms-${clusters++}` });
  const as = (role: string) => new HttpClient(service.url, { authorization: `Bearer ${role.repeat(4)}` });
  const openRoom = () => {
    const app = createChannels(node, { name: "talk", connect: () => ({ id: "ann" }) });
    const pubsub = createPubSub(node, { name: "talk" });
    const user = node.spawn();
    pubsub.subscribe("secret-room", () => {});
    pubsub.matching({ prefix: "secret-" }).subscribe(() => {});
    createPresence(pubsub).track(user, "secret-room", "secret-user", { draft: "secret-note" });
    return { app, user };
  };
  return { as, node, openRoom };
}

test("only admins get rooms and presences from lists and snapshots", async () => {
  const { as, node, openRoom } = await start();
  openRoom();
  node.groups.join("presence:own:lobby", node.spawn());
  // The admin comes first, so that its snapshots are cached.
  for (const role of ROLES.toReversed()) {
    const seen: unknown[] = [];
    for (const path of [
      "",
      "?limit=2",
      "?prefix=pubsub:talk:s",
      "?prefix=pubsub:%5Etalk:",
      `/${PRESENCE}/members`,
    ])
      seen.push((await as(role).get(`/v1/groups${path}`)).body);
    for (const path of ["groups", `groups?key=${PRESENCE}`, "all"]) {
      using watch = as(role).stream(`/v1/watch/${path}`);
      await watch.saw(({ data }) => data["last"] === true || data["table"] === "events");
      seen.push(watch.events);
    }
    for (const each of seen) expect(JSON.stringify(each).includes("secret")).toBe(role === "admin");
    expect(JSON.stringify(seen[0])).toContain("presence:own:lobby");
  }
});

test("watches hide rooms even after their server has closed, without gaps in the timeline", async () => {
  const { as, node, openRoom } = await start();
  using groups = as("read").stream("/v1/watch/groups");
  using filtered = as("read").stream("/v1/watch/events?prefix=presence:");
  for (const watch of [groups, filtered]) await watch.saw(({ event }) => event === "state");
  const { app, user } = openRoom();
  await app.close();
  user.exit();
  await eventually(() => node.groups.count(PRESENCE) === 0);
  node.groups.join("presence:done", node.spawn());
  using all = as("read").stream("/v1/watch/all");
  for (const watch of [groups, filtered, all]) {
    await watch.saw(({ data }) => {
      const text = JSON.stringify(data);
      return text.includes("presence:done") && (watch !== all || data["table"] === "events");
    });
    expect(JSON.stringify(watch.events)).not.toContain("secret");
  }
  expect(filtered.events).toHaveLength(2);
  const timeline = all.events.flatMap(({ data }) =>
    data["table"] === "events" ? (data["data"] as { items: object[] }).items : [],
  );
  expect(timeline).toMatchObject(timeline.map((_, index) => ({ number: index + 1 })));
  expect(timeline).toContainEqual(
    expect.objectContaining({ event: "left", group: "(hidden)", internal: true }),
  );
});

test("in a cluster with channels, only admins see the keys of failing objects", async () => {
  const { as, node, openRoom } = await start();
  const onStart = () => Promise.reject(new Error("secret-reason"));
  const Doc = defineObject("doc", { state: () => ({}), calls: { open: () => {} }, onStart });
  node.host(Doc);
  await expect(node.object(Doc, "secret-key").open()).rejects.toThrow();
  const sees = (role: string) =>
    Promise.all(
      ["/v1/objects", "/v1/application"].map(async (path) =>
        JSON.stringify((await as(role).get(path)).body).includes("secret"),
      ),
    );
  expect(await sees("read")).toEqual([true, true]);
  openRoom();
  expect([...(await sees("read")), ...(await sees("admin"))]).toEqual([false, false, true, true]);
});

test("memberships are marked as internal by their member, not by their name", async () => {
  const { as, node } = await start();
  node.host(defineObject("cart", { state: () => ({}), calls: {} }));
  node.groups.join("services:mail", node.spawn());
  await eventually(() => node.groups.count("objects:cart") === 1);
  const marks: unknown[] = [];
  for (const group of ["objects:cart", "services:mail"])
    marks.push(Object((await as("read").get(`/v1/groups/${group}/members`)).body).items[0].internal);
  expect(marks).toEqual([true, undefined]);
});
