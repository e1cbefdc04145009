import { inspect } from "node:util";
import { expect, test } from "vitest";
import { startService } from "../../../src/http.ts";
import { natsBus, startNode } from "../../../src/index.ts";
import { Shells } from "../../support/shells.ts";

const SERVER = "nats://user:hunter2@127.0.0.1:1";

test.each<[string, () => unknown]>([
  ["a URL as the options", () => startNode(SERVER as never)],
  ["a URL as the bus", () => startNode({ cluster: "c", bus: SERVER as never })],
  ["bus options as the bus", () => startNode({ cluster: "c", bus: { servers: SERVER } as never })],
  ["a URL object as the server", () => natsBus({ servers: new URL(SERVER) as never })],
  ["a misspelled secret", () => startNode({ cluster: "c", secert: "hunter2" } as never)],
  [
    "a misspelled token",
    async () => startService(await new Shells("secrets").start("a"), { token: "hunter2" } as never),
  ],
  ["options as the node", () => startService({ port: 0 } as never)],
])("the error for invalid options does not show a password: %s", async (_name, run) => {
  const error = await Promise.resolve()
    .then(run)
    .catch((thrown: unknown) => thrown);
  expect(error).toMatchObject({ code: "INVALID_ARGUMENT" });
  expect(inspect(error)).not.toContain("hunter2");
});
