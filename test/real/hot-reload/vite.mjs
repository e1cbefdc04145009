// Calls the shop through Vite, before and after an edit.
import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import http from "node:http";
import { resolve } from "node:path";
import { connect } from "rollcall/channels/client";
import { createServer } from "vite";
import { WebSocket } from "ws";

const vite = await createServer({
  appType: "custom",
  server: { middlewareMode: true, ws: false, watch: null },
});
globalThis.server = http.createServer().listen(0, "127.0.0.1");
await once(globalThis.server, "listening");
let room;

async function request() {
  const { handle } = await vite.ssrLoadModule("/handler.mjs");
  const answers = await handle();
  room ??= connect(`http://127.0.0.1:${globalThis.server.address().port}/socket`, {
    transport: WebSocket,
  }).channel("room");
  console.log("answers", [...answers, await room.push("greet", {})].join(", "));
}

await request();
await writeFile("shop.mjs", (await readFile("shop.mjs", "utf8")).replaceAll("first", "second"));
// Vite's file watcher does this, at a time that the test cannot know.
vite.environments.ssr.moduleGraph.onFileChange(resolve("shop.mjs"));
await request();
process.exit();
