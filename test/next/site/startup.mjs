import { setTimeout } from "node:timers/promises";
import { getNode } from "./cluster.mjs";

const node = await getNode();
const stop = () => setTimeout(1_000).then(() => console.log("job stopped"));
await node.singleton("job", () => ({ stop }), { replace: true }).ready();
process.on("SIGTERM", () => node.drain().then(() => process.exit()));
console.log("job started");
