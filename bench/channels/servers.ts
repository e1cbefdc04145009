import { createServer, type Server } from "node:http";
import { WebSocketServer } from "ws";
import { redisStore } from "../benchmarks/redis-store.ts";
import type { Place } from "../contest.ts";
import { createRooms, listen, type Message } from "./rooms.ts";

export const ROOM = "room:all";

export type ServerKind = "rollcall" | "history" | "ws" | "plain" | "streams";

/** One contestant's server, whose clients are all in one room. */
interface RoomServer {
  broadcast(message: Message): Promise<void> | undefined;
  clients(): number;
  close(): Promise<void>;
}

export async function openServer(kind: ServerKind, place: Place, row: string) {
  const http = createServer();
  const open = { rollcall, history: rollcall, ws: plainWs, plain: socketIo, streams: socketIo }[kind];
  const server = await open(http, place, row, kind);
  return place.keep({
    ...server,
    port: await listen(http),
    async [Symbol.asyncDispose]() {
      await server.close();
      http.close();
    },
  });
}

async function rollcall(http: Server, place: Place, row: string, kind: ServerKind): Promise<RoomServer> {
  const store = kind === "history" ? redisStore(place.redisUrls[0] ?? "") : undefined;
  const app = createRooms(place.node, row, store).attach(http);
  return {
    broadcast: (message) => app.to(ROOM).broadcast("message", message),
    clients: () => app.stats().webSockets,
    async close() {
      await app.close();
      await store?.[Symbol.asyncDispose]();
    },
  };
}

async function plainWs(http: Server, { connection }: Place, row: string): Promise<RoomServer> {
  const server = new WebSocketServer({ server: http });
  server.on("connection", (client) => client.on("error", () => {}).send("joined"));
  const subject = `${row}.ws.messages`;
  connection.subscribe(subject, {
    callback(_error, { data }) {
      for (const client of server.clients) client.send(data, { binary: false });
    },
  });
  await connection.flush();
  return {
    broadcast: (message) => void connection.publish(subject, JSON.stringify(["message", message])),
    clients: () => server.clients.size,
    async close() {
      for (const client of server.clients) client.terminate();
    },
  };
}

async function socketIo(http: Server, place: Place, row: string, kind: ServerKind): Promise<RoomServer> {
  // Loaded late, because some rows do without them.
  const [{ Server }, { openBackend }] = await Promise.all([
    import("socket.io"),
    import("../socket-io/adapters.ts"),
  ]);
  const backend = await openBackend(kind === "streams" ? kind : "plain", place, row);
  const io = new Server(http, {
    ...backend.options,
    serveClient: false,
    ...(kind === "streams" && { connectionStateRecovery: {} }),
  });
  io.on("connection", (socket) => void socket.join(ROOM));
  return {
    broadcast: (message) => void io.to(ROOM).emit("message", message),
    clients: () => io.engine.clientsCount,
    async close() {
      await io.close();
      await backend.close?.();
    },
  };
}
