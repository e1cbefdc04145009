import { optionsFromEnvironment, startNode } from "rollcall";
import { WebSocketServer } from "ws";
import { follow } from "./follow.mjs";
import { sharePresence } from "./presence.mjs";
import { hostRooms, startRoom } from "./rooms.mjs";

const node = await startNode(optionsFromEnvironment());
hostRooms(node);
const addSocket = sharePresence(node);

const server = new WebSocketServer({ host: "127.0.0.1", port: Number(process.argv[2]), maxPayload: 1_000 });
server.on("listening", () => console.log("ready"));
server.on("connection", async (socket, request) => {
  const [, id, user] = request.url.split("/"); // a real server checks a login
  const started = startRoom(node, id);
  const say = (line) => started.then(() => node.call({ name: `room:${id}` }, { kind: "say", line }));
  const connection = node.spawn(say, { onError: "exit" });
  socket.on("message", (data) => node.send(connection, String(data)));
  socket.on("close", () => connection.exit()).on("error", console.error);
  try {
    await started;
    addSocket(`room:${id}`, user, socket, connection);
    for await (const update of follow(node, id, connection.signal)) socket.send(JSON.stringify(update));
  } catch (error) {
    if (!connection.signal.aborted) console.error(error);
  }
  socket.close();
});

await new Promise((resolve) => process.on("SIGINT", resolve).on("SIGTERM", resolve));
server.close();
for (const socket of server.clients) socket.terminate();
await node.drain({ acceptMs: 1_000 });
