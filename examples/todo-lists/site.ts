import { createServer } from "node:http";
import { optionsFromEnvironment, startNode } from "rollcall";
import { createChannels } from "rollcall/channels";
import { serveFiles } from "./files.ts";
import { openStore } from "./store.ts";
import { Id, List, Name, Person } from "./todos.ts";

/* One node with its web server, in a process of its own. Its parameters are its own port, and those of all nodes. */

const [port, ...ports] = process.argv.slice(2).map(Number);

const node = await startNode({ ...optionsFromEnvironment(), cluster: "todos" });
const store = await openStore(process.env);
node.host(Person, { store });
node.host(List, { store });

const server = createServer(serveFiles(ports));
createChannels(node, {
  // Put your login here: this example believes every name.
  connect: ({ token }) => (token && Name.safeParse(token).data === token ? { id: token } : undefined),
  // Other sites that are open in the browser must not reach the lists.
  origins: ports.flatMap((each) => [`http://127.0.0.1:${each}`, `http://localhost:${each}`]),
  // A page joins one topic per list.
  limits: { channels: 1_000 },
})
  .live("person:*", Person, { join: ({ key, user }) => key === user.id, read: "lists" })
  .live("list:*", List, {
    // The read and the calls check membership.
    join: ({ key }) => Id.safeParse(key).success,
    read: "all",
    args: ({ user }) => [user.id],
    calls: ["create", "share", "add", "write", "tick"],
  })
  .attach(server);
server.listen(port, "127.0.0.1", () =>
  console.log(`http://127.0.0.1:${port}   kill it with: kill -9 ${process.pid}`),
);

/** Moves the lists and the pages to the other node. */
async function end(): Promise<void> {
  await node.drain();
  process.exit();
}
for (const event of ["SIGINT", "SIGTERM", "disconnect"]) process.once(event, end);
