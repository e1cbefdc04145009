// Two workers of node:cluster share one probe port, and also have one each. Prints how many nodes answer on each port.
import cluster from "node:cluster";
import { once } from "node:events";
import { get } from "node:http";
import { text } from "node:stream/consumers";
import { optionsFromEnvironment, startNode } from "rollcall";
import { startProbes } from "rollcall/http";

const [shared, ...own] = process.env.PROBE_PORTS.split(",").map(Number);

/** Each worker spawns this many processes times its id, which tells their metrics apart. */
const PROCESSES = 100;

async function countNodes(port) {
  const ids = new Set();
  for (let request = 0; request < 20; request += 1) {
    const [response] = await once(
      get({ host: "127.0.0.1", port, path: "/metrics", agent: false }),
      "response",
    );
    const [, processes] = /^rollcall_processes\S* (\d+)/m.exec(await text(response));
    ids.add(Math.floor(processes / PROCESSES));
  }
  return ids.size;
}

if (cluster.isPrimary) {
  const workers = own.map((port) => cluster.fork({ OWN_PORT: port }));
  await Promise.all(workers.map((worker) => once(worker, "message")));
  console.log(JSON.stringify(await Promise.all([shared, ...own].map(countNodes))));
  for (const worker of workers) worker.process.kill("SIGKILL");
} else {
  const node = await startNode(optionsFromEnvironment());
  for (let count = 0; count < PROCESSES * cluster.worker.id; count += 1) node.spawn();
  for (const port of [shared, Number(process.env.OWN_PORT)])
    await startProbes(node, { host: "127.0.0.1", port });
  process.send("ready");
}
