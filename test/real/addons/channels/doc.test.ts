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

test("the chat example in the channels guide shows messages and both clients' presence", async () => {
  const programs = new Programs("channels");
  onTestFinished(() => programs.end());
  const [port, busPort] = [await freePort(), await freePort()];
  const url = `"ws://127.0.0.1:${port}/socket"`;
  const server = blockWith("startNode(")
    .replace("Environment()", `Environment({ ROLLCALL_BUS_PORT: "${busPort}" })`)
    .replace("join: () => true,", blockWith("presence: true"))
    .replace("3000", `${port}, "127.0.0.1", () => console.log("listening")`);
  await programs.run("chat", server).says("listening");

  const browser = `import { WebSocket } from "ws";
globalThis.WebSocket = WebSocket;
const document = { body: { append: console.log }, set title(text) { console.log("title", text); } };
`;
  const page = blockWith("room:lobby")
    .replace(/import type .*/, "")
    .replace('<typeof app>("/socket"', `(${url}`);
  const ann = programs.run("page", `${browser}${page}${blockWith("document.title")}document.onclick();`);
  await ann.says("ann: hi");
  await ann.says("title ann");

  const stock = blockWith("authToken")
    .replace('"/socket"', url)
    .replace('"ann"', '"bob"')
    .replace("room:1", "room:lobby");
  const imports = 'import { Socket } from "phoenix";\nconst reload = () => console.log("reloaded");\n';
  await programs.run("stock", browser + imports + stock).says("reloaded");
  await ann.says("bob");
});
