import { isDeepStrictEqual } from "node:util";
import { expect, test } from "vitest";
import { defineObject } from "../../../../src/features/objects/define.ts";
import { Shells } from "../../../support/clusters/shells.ts";

const Box = defineObject("box", {
  state: () => ({ content: undefined as unknown }),
  calls: {
    put(self, content: unknown) {
      self.state.content = content;
      return content;
    },
    take: (self) => self.state.content,
  },
  reads: { content: (state) => state.content },
});

test.each<[string, unknown]>([
  ["a Buffer", Buffer.from("hi")],
  ["a large Buffer", Buffer.alloc(70_000, 1)],
  ["a Uint8Array", Uint8Array.of(1)],
  ["an object with a Buffer and a Uint8Array", { file: Buffer.from("hi"), bits: Uint8Array.of(1) }],
])("binary data is preserved in messages, replies, metadata and object states: %s", async (_, value) => {
  const shells = new Shells("values");
  const limits = { metadataBytes: 100_000 };
  const a = await shells.start("a", { limits });
  const b = await shells.start("b", { limits });
  const arrived: unknown[] = [];
  const echo = a.spawn((message) => {
    arrived.push(message);
    return message;
  });
  a.groups.join("echoes", echo, { meta: value });
  a.groups.join(
    "echoes",
    a.spawn((message) => void arrived.push(message)),
  );
  await shells.until(a.names.register("echo", echo, { meta: value }));
  a.host(Box);
  await shells.until(a.settled());
  for (const node of [a, b]) {
    node.send(echo.pid, value);
    node.groups.publish("echoes", value);
    arrived.push(await shells.until(node.call({ name: "echo" }, value)));
    arrived.push(node.names.whereis("echo")?.meta);
    arrived.push(node.groups.members("echoes").find(({ pid }) => pid === echo.pid)?.meta);
    // The second node gets the cached reply, because the call id is the same.
    const box = node.object(Box, "x", { id: "once" });
    arrived.push(await shells.until(box.put(value)), await shells.until(box.content()));
  }
  b.host(Box);
  await shells.until(a.drain());
  arrived.push(await shells.until(b.object(Box, "x").take()));
  expect(arrived.map((each) => isDeepStrictEqual(each, value))).toEqual(Array(19).fill(true));
});

test.each([
  ["plain data", () => [{ tags: ["x"] }]],
  ["data that contains a Date", () => [{ tags: ["x"], at: new Date(0) }]],
])("each caller gets its own mutable copy of a reply: %s", async (_, make) => {
  const shells = new Shells("own answers");
  const [a, b] = await shells.startAll("a", "b");
  const kept = make();
  const { pid } = a.spawn(() => kept);
  a.host(Box);
  await shells.until(a.settled());
  for (const node of [a, b]) {
    const box = node.object(Box, "x", { id: "once" });
    const { replies } = await shells.until(node.multicall([pid, pid], "all"));
    await shells.until(box.put(kept));
    const calls = [node.call(pid, "all"), box.put(kept), box.put(kept), box.content(), box.content()];
    const answers = [...replies.map(({ value }) => value), ...(await shells.until(Promise.all(calls)))];
    expect(answers).toHaveLength(7);
    for (const answer of answers as (typeof kept)[]) {
      expect(answer).toEqual(make());
      answer.pop()?.tags.push("changed");
    }
  }
  expect(kept).toEqual(make());
});
