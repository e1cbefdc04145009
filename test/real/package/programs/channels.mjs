import { once } from "node:events";
import { createServer } from "node:http";
import { natsBus, startNode } from "rollcall";
import { createChannels } from "rollcall/channels";
import { WebSocket } from "ws";
import { z } from "zod";

const node = await startNode({ cluster: "channels", bus: natsBus({ servers: process.argv[2] }) });
const server = createServer().listen(0, "127.0.0.1");
await once(server, "listening");
createChannels(node, { connect: ({ token }) => ({ id: token }) })
  .channel("room:*", {
    history: true,
    join: () => true,
    accepts: { say: z.object({ text: z.string() }) },
    emits: { said: z.object({ line: z.string() }) },
    on: { say: ({ text }, { broadcast, user }) => broadcast("said", { line: `${user.id}: ${text}` }) },
  })
  .attach(server);

async function open() {
  const socket = new WebSocket(
    `ws://127.0.0.1:${server.address().port}/socket/websocket?vsn=2.0.0&token=ann`,
  );
  await once(socket, "open");
  return socket;
}

const codes = [];
for (const frame of ["not JSON", "x".repeat(300_000)]) {
  const sender = await open();
  sender.send(frame);
  codes.push((await once(sender, "close"))[0]);
}

const socket = await open();
const send = (event, payload) => socket.send(JSON.stringify(["1", event, "room:1", event, payload]));
send("phx_join", {});
const line = await new Promise((resolve) =>
  socket.on("message", (data) => {
    const [, , , event, payload] = JSON.parse(data);
    if (event === "reset") send("say", { text: "hi" });
    if (event === "said") resolve(payload.line);
  }),
);
// The program must end by itself.
const [[code]] = await Promise.all([once(socket, "close"), node.drain()]);
server.close();
console.log(JSON.stringify({ line, codes: [...codes, code] }));
