import { readFile } from "node:fs/promises";
import { optionsFromEnvironment, startNode } from "rollcall";
import { startPollers } from "./pollers.mjs";

const node = await startNode(optionsFromEnvironment());
startPollers(node, {
  listTenants: async () => JSON.parse(await readFile("tenants.json", "utf8")),
  poll: async (_tenant, _signal) => {}, // your work, such as fetch(url, { signal })
});
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => node.drain());
console.log("ready, PID", process.pid);
