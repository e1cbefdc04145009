// Counters by name: POST /apples adds one, and GET /apples reads it.
import { once } from "node:events";
import { createServer } from "node:http";
import { Server as TcpServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { defineObject, optionsFromEnvironment, startNode } from "rollcall";
import { startProbes } from "rollcall/http";
import { postgresObjects } from "rollcall/postgres";

const { env } = process;
const host = env.HOST || "127.0.0.1";
// Stopping takes at most the sum of these three. The container's grace period must be longer.
const lingerMs = Number(env.LINGER_MS || 5_000);
const closeMs = Number(env.CLOSE_MS || 5_000);
const drainMs = Number(env.DRAIN_MS || 30_000);

const Counter = defineObject("counter", {
  state: () => ({ count: 0 }),
  calls: { add: (self) => ++self.state.count },
  reads: { count: (state) => state.count },
});

// Listen for signals first: as process 1 of a container, Node.js would otherwise ignore one that comes during the start.
const signalled = new Promise((resolve) => process.on("SIGTERM", resolve).on("SIGINT", resolve));

const node = await startNode(optionsFromEnvironment());
if (!env.DATABASE_URL)
  console.warn("DATABASE_URL is not set, so counts are lost in a crash and when a counter is idle.");
const pool = env.DATABASE_URL
  ? new (await import("pg")).default.Pool({ connectionString: env.DATABASE_URL })
  : undefined;
node.host(Counter, { store: pool && postgresObjects(pool), deployment: Number(env.DEPLOYMENT || 0) });

async function answer({ method, url }) {
  const key = /^\/([\w-]{1,64})$/.exec(url)?.[1];
  if (key === undefined) return [404, "Try /apples."];
  try {
    const counter = node.object(Counter, key);
    return [200, await (method === "POST" ? counter.add() : counter.count())];
  } catch (error) {
    console.error(error);
    return [503, error.code];
  }
}

let isStopping = false;
const server = createServer(async (request, response) => {
  const [status, body] = await answer(request);
  // Load balancers move only new connections. A kept-alive one would bring requests until it is cut in the middle of one.
  if (isStopping) response.setHeader("connection", "close");
  response.statusCode = status;
  response.end(`${body}\n`);
});
await once(server.listen(Number(env.PORT || 3000), host), "listening");

// Last, so that the program is not ready before it can serve.
const probes = await startProbes(node, {
  host,
  port: Number(env.PROBE_PORT || 4790),
  processMetrics: true,
  // If you add services, a release whose `ready` check never succeeds does not replace a healthy one.
  waitForServices: true,
});
console.log(`Serving on port ${server.address().port}, with probes at ${probes.url}`);

// A node stops by itself if NATS keeps refusing its login, for example. Exit, so that the container is restarted.
void node.closed.then(({ kind, error }) => {
  if (kind === "stopped") return;
  console.error(`The node has stopped (${kind}).`, error);
  process.exit(1);
});

await signalled;
// Report "not ready", and keep serving until the load balancers have noticed.
isStopping = true;
probes.leave();
await sleep(lingerMs);
// Finish the open requests, because a drain does not wait for calls that are made outside its handlers.
const cutOff = setTimeout(() => server.closeAllConnections(), closeMs);
// Only stop listening. server.close() would also cut idle connections, on which a caller may be sending right now. They end with
// their next response, or with the keep-alive timeout that callers were told (5 s, and Node.js may wait 1 s longer).
await once(TcpServer.prototype.close.call(server), "close");
clearTimeout(cutOff);
// Hand the objects over. The probe port closes when the node has stopped.
await node.drain({ acceptMs: 1_000, deadlineMs: drainMs });
await pool?.end();
console.log("Drained.");
