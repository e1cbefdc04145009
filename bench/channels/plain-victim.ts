// A plain WebSocket server for a benchmark that kills it. It sends its port.
import type { AddressInfo } from "node:net";
import { WebSocketServer } from "ws";

process.once("disconnect", () => process.exit(1));
const server: WebSocketServer = new WebSocketServer({ host: "127.0.0.1", port: 0 }, () =>
  process.send?.((server.address() as AddressInfo).port),
);
