import { Pool } from "pg";
import { natsBus, type ObjectStore, startNode } from "../../../src/index.ts";
import { postgresObjects } from "../../../src/postgres.ts";
import { redisObjects } from "../../../src/redis.ts";
import { Ledger } from "./ledger.ts";

// A node process that hosts ledger objects. It drains on SIGTERM.
const [name = "", servers = "", storeUrl = ""] = process.argv.slice(2);

function open(url: string): ObjectStore {
  if (url.startsWith("redis")) return redisObjects(url);
  return postgresObjects(new Pool({ connectionString: url, max: 5 }));
}

const node = await startNode({ cluster: "ledgers", name, bus: natsBus({ servers }) });
node.host(Ledger, { store: open(storeUrl) });
process.once("SIGTERM", () => void node.drain().then(() => process.exit(0)));
console.log("hosts");
