import { optionsFromEnvironment, startNode } from "rollcall";
import { startProbes } from "rollcall/http";
import { Checkout, Orders, pool, requireLogin, Stock } from "./shop.js";

const service = [Checkout, Orders, Stock].find(({ name }) => name === process.argv[2]);
if (service === undefined) throw new Error("Pass checkout, orders or stock.");

const stopped = new Promise((resolve) => process.on("SIGINT", resolve).on("SIGTERM", resolve));
const node = await startNode(optionsFromEnvironment());
node.serve(service, { around: requireLogin, ready: () => pool.query("select 1") });
const { HOST, PROBE_PORT = 0 } = process.env; // 0 is any free port
const probes = await startProbes(node, { host: HOST, port: Number(PROBE_PORT), waitForServices: true });
console.log("started", probes.url);

await stopped;
await node.drain(); // running calls still need the pool
await pool.end();
