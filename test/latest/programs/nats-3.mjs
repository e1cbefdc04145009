// Uses the application's connection of the newer NATS client for the bridge. Argument: the URL of NATS.
import { connect } from "@nats-io/transport-node";
import { defineService, natsBus, startNode } from "rollcall";
import { createBridge } from "rollcall/nats";

const servers = process.argv[2];
const node = await startNode({ cluster: "bridge", bus: natsBus({ servers }) });
const Numbers = defineService("numbers", { calls: { double: (_context, number) => 2 * number } });
node.serve(Numbers);
const connection = await connect({ servers });
const bridge = createBridge(node, { connection });
await bridge.expose(Numbers, { methods: ["double"] });
console.log(JSON.stringify({ answer: await bridge.service("numbers").double(21) }));
await node.drain();
await connection.close();
