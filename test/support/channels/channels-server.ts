import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { createChannels } from "../../../src/channels.ts";
import { embeddedBus, startNode } from "../../../src/index.ts";
import { addRooms, connectByName } from "./rooms.ts";

// A channels server that runs as a separate OS process, so that tests can kill it. Arguments: the bus port and the node
// name.
const [busPort, name = "server"] = process.argv.slice(2);
const node = await startNode({
  cluster: "channels",
  name,
  bus: embeddedBus({ port: Number(busPort) }),
  failureDetection: { discoveryMs: 50, disconnectGraceMs: 100, probeEveryMs: 50 },
});
const server = createServer();
addRooms(createChannels(node, { connect: connectByName })).attach(server);
server.listen(0, "127.0.0.1", () => {
  process.stdout.write(
    `${JSON.stringify({ kind: "serving", port: (server.address() as AddressInfo).port })}\n`,
  );
});
