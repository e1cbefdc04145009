import { Server } from "socket.io";
import { Adapter } from "socket.io-adapter";
import { expect, test } from "vitest";
import { NotSupportedError } from "../../../../src/index.ts";
import { adapterOf, createAdapter } from "../../../../src/socket-io.ts";
import { eventually } from "../../../support/eventually.ts";
import { fixturePerTest, receivedFrom, untilServersKnown } from "./fixture.ts";

const fixture = fixturePerTest();

test("replacing a Socket.IO server's adapter removes the old adapter from the cluster without disconnecting clients", async () => {
  const [a, b] = await fixture().pair();
  const { client, socket } = await fixture().guest(b);
  const members = () => a.node.groups.members("socket.io:default").map(({ pid }) => pid);
  const before = members();
  b.io.adapter(createAdapter(b.node));
  await eventually(() => members().filter((pid) => before.includes(pid)).length === 1);
  await untilServersKnown([a, b]);
  for (const [name, { io }] of Object.entries({ a, b })) io.on("who", (answer) => answer(name));
  expect(await a.io.serverSideEmitWithAck("who")).toEqual(["b"]);
  expect(await b.io.serverSideEmitWithAck("who")).toEqual(["a"]);
  expect(await socket.emitWithAck("ask")).toBe(client.id);
});

test("a Socket.IO server can switch to the default adapter and back to the cluster adapter", async () => {
  const [a, b] = await fixture().pair();
  const first = b.io.adapter();
  b.io.adapter(Adapter);
  await untilServersKnown([a]);
  b.io.adapter(first as never);
  await untilServersKnown([a, b]);
});

test("setting the same adapter on a Socket.IO server again keeps its sockets connected", async () => {
  const [a, b] = await fixture().pair();
  const guest = await fixture().guest(b);
  expect(b.io.adapter(b.io.adapter() as never)).toBe(b.io);
  expect(adapterOf(b.io).sids.size).toBe(1);
  a.io.emit("say", "hello");
  expect(await receivedFrom(a, guest)).toEqual([["hello"]]);
});

test.for(["opts", "parentNsps", "_onServerSideEmit", "_remove"])(
  "the adapter refuses a Socket.IO version that lacks the internal property %s",
  async (part) => {
    const node = await fixture().node();
    const io = new Server();
    Reflect.set(part.startsWith("_") ? io.sockets : io, part, undefined);
    const attach = () => io.adapter(createAdapter(node));
    expect(attach).toThrow(NotSupportedError);
    expect(attach).toThrow(new RegExp(`lacks \\w+\\.${part}, .* Install socket.io 4.6`));
    expect(node.groups.members("socket.io:default")).toEqual([]);
  },
);

test("sharedFeeds must be an array of event names", async () => {
  const node = await fixture().node();
  for (const sharedFeeds of [true, "price", [/price/]])
    expect(() => createAdapter(node, { sharedFeeds } as never)).toThrow("an array of event names");
});
