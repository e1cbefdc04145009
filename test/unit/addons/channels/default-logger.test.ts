import { expect, test, vi } from "vitest";
import { serveWithoutSockets } from "../../../support/channels/channels-connection.ts";
import { Shells } from "../../../support/clusters/shells.ts";

const cycle: Record<string, unknown> = {};
cycle["self"] = cycle;

test.each([
  ["a bigint", 5n],
  ["a circular object", cycle],
])("the default logger of channels writes a line when a handler throws %s", async (_what, thrown) => {
  const shells = new Shells("logger");
  const { app, connect } = serveWithoutSockets(await shells.start("a"), { logger: undefined });
  app.channel("broken", { accepts: {}, emits: {}, on: {}, join: () => Promise.reject(thrown) });
  using write = vi.spyOn(process.stderr, "write").mockReturnValue(true);
  connect().send("1", "1", "broken", "phx_join", {});
  await shells.run(200);
  expect(write.mock.calls.map(([line]) => JSON.parse(String(line)))).toMatchObject([{ library: "rollcall" }]);
});

test("a failed channel join gets its error reply even if the logger throws", async () => {
  const shells = new Shells("logger");
  const fail = vi.fn(() => {
    throw new Error("the log is full");
  });
  const logger = { debug: fail, info: fail, warn: fail, error: fail };
  const { app, connect } = serveWithoutSockets(await shells.start("a"), { logger });
  app.channel("broken", { accepts: {}, emits: {}, on: {}, join: () => Promise.reject(new Error("bug")) });
  const { send, transport } = connect();
  send("1", "1", "broken", "phx_join", {});
  await shells.run(200);
  expect(fail).toHaveBeenCalled();
  expect(transport.take()).toMatchObject([["1", "1", "broken", "phx_reply", { status: "error" }]]);
});
