import { expect, test } from "vitest";
import { NEW_LOG_GUARD_MS } from "../../../../src/lease/limits.ts";
import { ScriptedStream, type StreamNode } from "./scripted-stream.ts";

/** Opens the node's session, and returns how its lookup and its request for a name end. */
async function outcomesOf(node: StreamNode): Promise<(string | undefined)[]> {
  const items = [{ name: "x", claim: 1, proposal: 1, value: new Uint8Array(), ticket: undefined }];
  await node.ask({ kind: "open", ...node.session });
  const read = await node.ask({ kind: "read", names: ["x"] });
  const acquired = await node.ask({ kind: "acquire", ...node.session, items });
  return [read?.kind, acquired?.kind];
}

test("a new log makes its creator and later nodes wait for the same end", async () => {
  await using stream = new ScriptedStream();
  const creator = await stream.connect("creator");
  expect(await outcomesOf(creator)).toEqual(["guarded", "guarded"]);
  await stream.run(NEW_LOG_GUARD_MS - 100);
  const later = await stream.connect("later");
  for (const node of [creator, later]) expect(await outcomesOf(node)).toEqual(["guarded", "guarded"]);
  await stream.run(100);
  for (const node of [creator, later]) expect(await outcomesOf(node)).toEqual(["read", "acquired"]);
});

test("a log gets old although no node lasts that long", async () => {
  await using stream = new ScriptedStream();
  const creator = await stream.connect("creator");
  await outcomesOf(creator);
  await creator.links.close();
  await stream.run(NEW_LOG_GUARD_MS);
  expect(await outcomesOf(await stream.connect("later"))).toEqual(["read", "acquired"]);
});

test("the holder of a lost log reports the loss before a new log grants its name", async () => {
  await using stream = new ScriptedStream();
  const holder = await stream.connect("holder");
  await holder.hold("x", 500);
  await holder.client.close();
  [stream.messages, stream.last] = [[], 0];
  const starter = await stream.connect("starter");
  expect(await outcomesOf(starter)).toEqual(["guarded", "guarded"]);
  await stream.run(NEW_LOG_GUARD_MS);
  expect(await holder.renew()).toBe("noSession");
  expect(await outcomesOf(starter)).toEqual(["guarded", "guarded"]);
});
