// Calls a process of another node with a message that takes several reads.
import { optionsFromEnvironment, startNode } from "rollcall";

const host = await startNode({ ...optionsFromEnvironment(), name: "host" });
await host.names.register(
  "length",
  host.spawn((text) => text.length),
);
const caller = await startNode({ ...optionsFromEnvironment(), name: "caller" });
const options = { timeoutMs: 120_000 };
await caller.names.waitFor("length", options);
console.log(JSON.stringify(await caller.call({ name: "length" }, "x".repeat(200_000), options)));
await Promise.all([host.stop(), caller.stop()]);
