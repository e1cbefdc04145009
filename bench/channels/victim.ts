// A channels server for a benchmark that kills it. Its arguments are the row and the URLs of NATS and Redis. It sends its port, and
// the topic of a room whose history it owns.
import { createServer } from "node:http";
import { natsBus, startNode } from "../../src/index.ts";
import { redisStore } from "../benchmarks/redis-store.ts";
import { until } from "../measuring/arrivals.ts";
import { createRooms, listen, messageOf } from "./rooms.ts";

process.once("disconnect", () => process.exit(1));

const [row = "", servers = "", redisUrl = ""] = process.argv.slice(2);
const node = await startNode({ cluster: `bench-${row}`, bus: natsBus({ servers }) });
const http = createServer();
const app = createRooms(node, row, redisStore(redisUrl)).attach(http);
await until(() => node.groups.count(`objects:rollcall.history.${row}`) === 2);
// Logs of earlier rounds may move here, so only a save proves which one this node owns.
for (let attempt = 0; ; attempt += 1) {
  const topic = `room:${process.pid}-${attempt}` as const;
  await app.to(topic).broadcast("message", messageOf(0));
  const { saves } = node.stats().objects;
  await app.to(topic).broadcast("message", messageOf(0));
  if (node.stats().objects.saves === saves) continue;
  process.send?.({ port: await listen(http), topic });
  break;
}
