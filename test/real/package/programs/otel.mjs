import { natsBus, startNode } from "rollcall";
import { openTelemetry } from "rollcall/otel";

const bus = natsBus({ servers: process.argv[2] });
const node = await startNode({ cluster: "otel", bus, telemetry: openTelemetry() });
const double = node.spawn((number) => 2 * number);
console.log(JSON.stringify({ answer: await node.call(double, 21) }));
await node.stop();
