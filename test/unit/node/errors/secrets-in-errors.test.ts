import { inspect } from "node:util";
import { expect, test } from "vitest";
import { startService } from "../../../../src/http.ts";
import { natsBus, startNode } from "../../../../src/index.ts";
import { Shells } from "../../../support/clusters/shells.ts";

const SERVER = "nats://user:hunter2@127.0.0.1:1";

test.each<[string, () => unknown]>([
  ["a URL passed instead of the options object", () => startNode(SERVER as never)],
  ["a URL passed instead of a message bus", () => startNode({ cluster: "c", bus: SERVER as never })],
  [
    "connection options passed instead of a message bus",
    () => startNode({ cluster: "c", bus: { servers: SERVER } as never }),
  ],
  [
    "a URL object passed instead of a server address string",
    () => natsBus({ servers: new URL(SERVER) as never }),
  ],
  ["a misspelled name of the secret option", () => startNode({ cluster: "c", secert: "hunter2" } as never)],
  [
    "a misspelled name of the token option",
    async () => startService(await new Shells("secrets").start("a"), { token: "hunter2" } as never),
  ],
  ["options passed to startService instead of a node", () => startService({ port: 0 } as never)],
])("the error for invalid options does not show a password: %s", async (_name, run) => {
  const error = await Promise.resolve()
    .then(run)
    .catch((thrown: unknown) => thrown);
  expect(error).toMatchObject({ code: "INVALID_ARGUMENT" });
  expect(inspect(error)).not.toContain("hunter2");
});
