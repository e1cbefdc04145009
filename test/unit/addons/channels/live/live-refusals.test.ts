import { expect, test } from "vitest";
import { z } from "zod";
import { checked, defineError, defineObject } from "../../../../../src/index.ts";
import { serveWithoutSockets } from "../../../../support/channels/channels-connection.ts";
import { Shells } from "../../../../support/clusters/shells.ts";

const Notes = defineObject("notes", {
  state: () => ({ texts: [] as string[] }),
  calls: {
    add: checked(z.object({ text: z.string() }), ({ state }, { text }) => void state.texts.push(text)),
    fail: checked(z.string(), (_, code) => {
      throw new (defineError<string>(code, () => "Not today."))("secret");
    }),
  },
  reads: {
    texts({ texts }) {
      if (texts.includes("lock"))
        throw Object.assign(new Error("The notes are locked."), { code: "REFUSED" });
      return texts;
    },
  },
});

async function serve() {
  const shells = new Shells("live refusals");
  const [host, node] = [await shells.start("a"), await shells.start("b")];
  host.host(Notes);
  await shells.run(1_000);
  // With this limit, one large call makes the connection refuse the next large one.
  const served = serveWithoutSockets(node, { limits: { largeBytesPerSecond: 1_000 } });
  served.app.live("notes:*", Notes, { join: () => true, read: "texts", calls: ["add", "fail"] });
  const join = async () => {
    const { send, transport } = served.connect({ id: "ann" }, true);
    const ask = async (event: string, payload: object) => {
      send("1", "2", "notes:1", event, payload);
      // The frame queue yields to the real event loop.
      await new Promise(setImmediate);
      await shells.run(500);
      return transport.take();
    };
    return { ask, frames: await ask("phx_join", {}) };
  };
  return { join, texts: () => shells.until(node.object(Notes, "1").texts()) };
}

test.each([
  ["a long string", "x".repeat(20_000)],
  ["nested values with ids", Array(300).fill({ id: '"]}', name: [] })],
])("a retry of a rate-limited call does not run after a later call (input: %s)", async (_what, padding) => {
  const { join, texts } = await serve();
  const call = (text: string, more?: unknown) => ({ name: "add", input: { text, more }, id: text });
  const first = await join();
  await first.ask("call", call("first", "x".repeat(100_000)));
  expect(JSON.stringify(await first.ask("call", call("second", padding)))).toContain("RATE_LIMITED");
  await first.ask("call", call("third"));
  const { ask } = await join();
  await ask("call", { ...call("second", padding), ageMs: 1_500 });
  expect(await texts()).toEqual(["first", "third"]);
});

test("clients receive the error message when an object refuses to let them read it", async () => {
  const { join } = await serve();
  const refused = ["1", null, "notes:1", "refused", { message: "The notes are locked." }];
  const { ask } = await join();
  expect(await ask("call", { name: "add", input: { text: "lock" } })).toContainEqual(refused);
  expect((await join()).frames).toContainEqual(refused);
});

test.each([
  ["REFUSED", { code: "REFUSED", message: "Not today." }],
  ["SOLD_OUT", {}],
])(
  "clients see only the message of a defined refusal, and no other defined error: %s",
  async (code, shown) => {
    const { ask } = await (await serve()).join();
    expect(await ask("call", { name: "fail", input: code })).toEqual([
      ["1", "2", "notes:1", "phx_reply", { status: "error", response: { outcome: "unsaved", ...shown } }],
    ]);
  },
);
