import { createServer } from "node:http";
import { optionsFromEnvironment, startNode } from "rollcall";
import { serveFiles } from "./files.ts";
import { Logins, serveTokens } from "./login.ts";
import { createApp } from "./routes.ts";
import { openStore } from "./store.ts";
import { List, Person } from "./todos.ts";

/* One node with its web server, in a process of its own. Its parameters are its own port, and those of all nodes. */

const [port, ...ports] = process.argv.slice(2).map(Number);

const node = await startNode({ ...optionsFromEnvironment(), cluster: "todos" });
const store = await openStore(process.env);
node.host(Person, { store });
node.host(List, { store });

const { TOKEN_SECRET, TOKEN_SECONDS } = process.env;
if (!TOKEN_SECRET) throw new Error("Set TOKEN_SECRET, to the same value on all nodes.");
const logins = new Logins(TOKEN_SECRET, 1_000 * Number(TOKEN_SECONDS || 300));
// Other sites that are open in the browser must not reach the lists.
const origins = ports.flatMap((each) => [`http://127.0.0.1:${each}`, `http://localhost:${each}`]);

const [files, tokens] = [serveFiles(ports), serveTokens(logins, origins)];
const server = createServer((request, response) =>
  (request.url?.startsWith("/token?") ? tokens : files)(request, response),
);
createApp(node, {
  connect: (request) => logins.userOf(request),
  origins,
  store,
  // A page joins two topics per list.
  limits: { channels: 1_000 },
}).attach(server);
server.listen(port, "127.0.0.1", () =>
  console.log(`http://127.0.0.1:${port}   kill it with: kill -9 ${process.pid}`),
);

/** Moves the lists and the pages to the other node. */
async function end(): Promise<void> {
  await node.drain({ acceptMs: 1_000 });
  process.exit();
}
for (const event of ["SIGINT", "SIGTERM", "disconnect"]) process.on(event, end);
