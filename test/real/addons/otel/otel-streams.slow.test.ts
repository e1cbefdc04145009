import { expect, test } from "vitest";
import { startProbes } from "../../../../src/http.ts";
import { embeddedBus, startNode } from "../../../../src/index.ts";
import { openTelemetry } from "../../../../src/otel.ts";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { pointsOf, useSdk } from "./sdk.ts";

useSdk();

async function start() {
  const bus = embeddedBus({ port: await freePort() });
  const node = await startNode({ cluster: "streams", bus, telemetry: openTelemetry() });
  node.streams.spawn(() => Promise.reject(new Error("failed")));
  const stream = node.streams.spawn([1, 2, 3, 4]);
  for (let reader = 0; reader < 3; reader += 1) await node.streams.read(stream).next();
  await eventually(() => node.stats().streams?.items === 4);
  return node;
}

test("Prometheus gets each node's streams, and OpenTelemetry their sums, whose totals outlast the nodes", async () => {
  await using a = await start();
  await using b = await start();
  const bytes = Number(a.stats().streams?.bytes);
  await using probes = await startProbes(a, { host: "127.0.0.1", port: 0, processMetrics: false });
  expect((await (await fetch(`${probes.url}/metrics`)).text()).match(/^rollcall_stream.*/gm)).toEqual([
    "rollcall_streams 2",
    "rollcall_stream_readers 3",
    `rollcall_stream_buffer_bytes ${bytes}`,
    "rollcall_stream_items_total 4",
    "rollcall_stream_failures_total 1",
  ]);
  const read = async () => {
    const values = [];
    for (const name of ["streams", "stream.readers", "stream.buffer", "stream.items", "stream.failures"])
      values.push((await pointsOf(`rollcall.${name}`))?.[0]?.value);
    return values;
  };
  expect(await read()).toEqual([4, 6, 2 * bytes, 8, 2]);
  await Promise.all([a.stop(), b.stop()]);
  expect(await read()).toEqual([0, 0, 0, 8, 2]);
});
