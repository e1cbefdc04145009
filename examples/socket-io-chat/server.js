import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { optionsFromEnvironment, startNode } from "rollcall";
import { createAdapter } from "rollcall/socket.io";
import { Server } from "socket.io";

const MAX_LENGTH = 500;
const port = Number(process.env.PORT || 3000);
const page = readFileSync(new URL("index.html", import.meta.url));

const node = await startNode(optionsFromEnvironment());
const httpServer = createServer((_request, response) => {
  response.writeHead(200, { "content-type": "text/html; charset=utf-8" }).end(page);
});
const io = new Server(httpServer, { adapter: createAdapter(node), connectionStateRecovery: {} });

io.on("connection", (socket) => {
  // A recovered socket has its rooms and data back, and has been sent the events that it missed.
  if (!socket.recovered) {
    socket.data.name = `guest-${socket.id.slice(0, 4)}`;
    socket.join("lobby");
    // A client can recover only after its first event.
    socket.emit("welcome", socket.data.name);
  }
  socket.on("say", (text) => {
    if (typeof text !== "string") return;
    io.to("lobby").emit("said", { name: socket.data.name, text: text.slice(0, MAX_LENGTH) });
  });
});

for (const signal of ["SIGINT", "SIGTERM"])
  process.on(signal, async () => {
    setTimeout(() => httpServer.closeAllConnections(), 5_000).unref();
    await io.close(); // first: it hands the sessions to another server
    await node.drain({ acceptMs: 1_000 });
  });

httpServer.listen(port, "127.0.0.1", () => console.log(`Open http://127.0.0.1:${port}/`));
