// Calls a process and an object of another node, in any runtime.
// Arguments: the cluster, the URL of NATS or a port for the embedded bus, and a folder for states.
import process from "node:process";
import { defineObject, embeddedBus, fileObjects, natsBus, startNode } from "rollcall";

const [cluster, address, folder] = process.argv.slice(2);
const bus = () =>
  address.includes(":") ? natsBus({ servers: address }) : embeddedBus({ port: Number(address) });
const Counter = defineObject("counter", {
  state: () => ({ count: 0 }),
  calls: { add: (self) => ++self.state.count },
});

const host = await startNode({ cluster, name: "host", bus: bus() });
host.host(Counter, { store: fileObjects(folder) });
await host.names.register(
  "double",
  host.spawn(async (number) => 2 * number),
);

const caller = await startNode({ cluster, name: "caller", bus: bus() });
const options = { timeoutMs: 120_000 };
await caller.names.waitFor("double", options);
const doubled = await caller.call({ name: "double" }, 21, options);
const counts = [
  await caller.object(Counter, "a", options).add(),
  await host.object(Counter, "a", options).add(),
];
console.log(JSON.stringify({ doubled, counts }));
await caller.stop();
await host.drain();
