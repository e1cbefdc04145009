import { defineService, optionsFromEnvironment, startNode } from "rollcall";

const Prices = defineService("prices", {
  reads: { quote: (_context, fruit) => ({ apple: 12, pear: 15 })[fruit] }, // reads are safe to repeat
});
const node = await startNode(optionsFromEnvironment()); // joins the cluster
node.serve(Prices);
node.groups.join(
  "caches",
  node.spawn((key) => console.log("clearing", key)),
); // join a group
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => node.drain()); // finish calls, then leave
console.log("ready, PID", process.pid);
