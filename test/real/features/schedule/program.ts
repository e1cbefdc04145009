import { appendFileSync } from "node:fs";
import { natsBus, startNode } from "../../../../src/index.ts";
import { postgresLeases, postgresObjects } from "../../../../src/postgres.ts";
import { SHORT_TTL_MS } from "../../../support/strict/ttl.ts";

// A node with a job of each second, which logs to a file that all nodes share. After SIGUSR2, its next run lasts until SIGTERM.
const [name = "", servers = "", url = "", file = ""] = process.argv.slice(2);
const write = (what: string, dueAt: Date): void =>
  appendFileSync(file, `${JSON.stringify({ what, by: name, dueMs: dueAt.getTime() })}\n`);

const leases = postgresLeases(url, { ttlMs: SHORT_TTL_MS });
const node = await startNode({ cluster: "schedule", name, bus: natsBus({ servers }), leases });
const terminated = new Promise((resolve) => process.once("SIGTERM", resolve));
let isLong = false;
process.once("SIGUSR2", () => {
  isLong = true;
});
node.schedule(
  "job",
  { everyMs: 1_000 },
  async ({ dueAt }) => {
    write("start", dueAt);
    if (isLong) {
      console.log("long run");
      await terminated;
      await new Promise((resolve) => setTimeout(resolve, 500));
    }
    write("end", dueAt);
  },
  { store: postgresObjects(url) },
);
console.log("ready");
await terminated;
await node.drain();
