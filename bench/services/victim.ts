// An instance for a benchmark that sends it SIGTERM or SIGKILL. Its arguments are the system, the URL of NATS, the cluster and the
// milliseconds that a read takes. It sends a message when it serves.
import type { ClusterNode } from "../../src/index.ts";
import { SYSTEMS, type SystemKind } from "./systems.ts";

process.once("disconnect", () => process.exit(1));

const [kind = "", url = "", cluster = "", delayMs = ""] = process.argv.slice(2);
let started: ClusterNode | undefined;

async function node(): Promise<ClusterNode> {
  const { natsBus, startNode } = await import("../../src/index.ts");
  started = await startNode({ cluster, bus: natsBus({ servers: url }) });
  return started;
}

const system = await SYSTEMS[kind as SystemKind]();
const instance = await system.serve({ url, node }, { delayMs: Number(delayMs), isVictim: true });
process.once("SIGTERM", async () => {
  await (started === undefined ? instance[Symbol.asyncDispose]() : started.drain());
  process.exit(0);
});
process.send?.("serving");
