import { readFileSync } from "node:fs";
import { onTestFinished, test } from "vitest";
import { Programs } from "../../../support/docs/sample-runner.ts";
import { freePort } from "../../../support/network/free-port.ts";

const PAGE = readFileSync("docs/channels.md", "utf8");

function blockWith(text: string): string {
  const blocks = [...PAGE.matchAll(/```\w+\n([\s\S]*?)```/g)].map(([, code = ""]) => code);
  const block = blocks.find((code) => code.includes(text));
  if (block === undefined) throw new Error(`No code block contains ${text}.`);
  return block;
}

test("a Phoenix client of the guide's chat gets a reset, and is listed with its metadata", async () => {
  const programs = new Programs("channels");
  onTestFinished(() => programs.end());
  const [port, busPort] = [await freePort(), await freePort()];
  const url = `"ws://127.0.0.1:${port}/socket"`;
  const server = blockWith("// server.mjs")
    .replace("Environment()", `Environment({ ROLLCALL_BUS_PORT: "${busPort}" })`)
    .replace("./history", `${programs.folder}/history`)
    .replace("join: () => true,", blockWith("track("));
  await programs.run("chat", server, `${port}`).says("ready");

  const browser = `import { WebSocket } from "ws";
globalThis.WebSocket = WebSocket;
`;
  const page = `import { connect } from "rollcall/channels/client";
connect(${url}, { token: () => "ann" }).channel("room:lobby").subscribe(({ value = {} }) => {
  for (const [id, { metas }] of Object.entries(value)) console.log(id, "is", metas[0].status);
});`;
  const ann = programs.run("page", browser + page);
  await ann.says("ann is online");

  const stock = blockWith("authToken")
    .replace('"/socket"', url)
    .replace('"ann"', '"bob"')
    .replace("room:1", "room:lobby");
  const imports = 'import { Socket } from "phoenix";\nconst reload = () => console.log("reloaded");\n';
  await programs.run("stock", browser + imports + stock).says("reloaded");
  await ann.says("bob is online");
});
