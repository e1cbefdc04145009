import { appendFileSync } from "node:fs";
import { natsBus, startNode } from "../../src/index.ts";
import { jetstreamLeases } from "../../src/jetstream.ts";
import { SHORT_TTL_MS } from "./strict/ttl.ts";

// A node process that competes to run a singleton. The running instance logs to a file that all processes share.
const [name = "", servers = "", file = "", kind = "", fault = ""] = process.argv.slice(2);
const strict = kind === "strict";
const write = (what: string, done?: number): void =>
  appendFileSync(file, `${JSON.stringify({ what, by: name, done })}\n`);

const node = await startNode({
  cluster: "singleton",
  name,
  bus: natsBus({ servers }),
  leases: strict ? jetstreamLeases({ servers, ttlMs: SHORT_TTL_MS }) : undefined,
});
process.once("SIGTERM", () => void node.drain());
node.singleton<number>(
  "job",
  ({ handed, signal }) => {
    if (fault !== "") throw new Error(fault);
    let done = handed ?? 0;
    write("start", handed);
    const timer = setInterval(() => {
      done += 1;
      write("tick", done);
    }, 20);
    signal.addEventListener("abort", () => clearInterval(timer));
    return { stop: () => done };
  },
  { strict },
);
// Wait until the other nodes know this candidate, because state is handed over only to known candidates.
await node.settled();
write("stands");
