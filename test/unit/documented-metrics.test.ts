import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { startService } from "../../src/http.ts";
import { embeddedBus, startNode } from "../../src/index.ts";
import { freePort } from "../support/network/free-port.ts";

const logger = { debug() {}, info() {}, warn() {}, error() {} };

const namesIn = (text: string, pattern: RegExp): string[] => [...new Set(text.match(pattern))].sort();

test("observability.md lists exactly the metrics that a node serves", async () => {
  await using node = await startNode({
    cluster: "metrics",
    logger,
    bus: embeddedBus({ port: await freePort() }),
  });
  await using service = await startService(node, { host: "127.0.0.1", port: 0, tokens: false });
  // A metric has its TYPE line even before it has a value.
  const served = namesIn(await (await fetch(`${service.url}/metrics`)).text(), /(?<=^# TYPE )\S+/gm);
  expect(served).toContain("rollcall_service_calls_total");
  expect(namesIn(readFileSync("docs/observability.md", "utf8"), /rollcall_\w+(?=[`{])/g)).toEqual(served);
});
