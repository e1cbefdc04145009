/**
 * Source code of two sample apps, a chat and a todo list. Each has a server and a browser page, written as a user
 * would.
 */
export const CHANNEL_PROGRAMS = {
  "chat.ts": `import {createServer} from "node:http";
import {startNode} from "rollcall";
import {createChannels} from "rollcall/channels";
import {z} from "zod";
const node = await startNode({cluster: "chat"});
export const app = createChannels(node, {connect: ({token}) => ({id: token ?? "guest"})})
  .channel("room:*", {
    history: true, join: () => true,
    accepts: {say: z.object({text: z.string()})},
    emits: {said: z.object({line: z.string()})},
    on: {say: ({text}, {user, broadcast}) => broadcast("said", {line: \`\${user.id}: \${text}\`})},
  }).attach(createServer().listen(3000));
`,
  "chat-page.ts": `import {connect} from "rollcall/channels/client";
import type {app} from "./chat.js";
const room = connect<typeof app>("/socket", {token: () => "ann"}).channel("room:lobby");
room.on("said", ({line}) => document.body.append(line));
document.onclick = () => room.push("say", {text: "hi"});
`,
  "todos.ts": `import {createServer} from "node:http";
import {checked, defineObject, fileObjects, startNode} from "rollcall";
import {createChannels} from "rollcall/channels";
import {z} from "zod";
const List = defineObject("list", {
  state: () => ({todos: [] as string[]}),
  calls: {add: checked(z.string(), (self, text) => self.state.todos.push(text))},
  reads: {todos: (state) => state.todos},
});
const node = await startNode({cluster: "todos"});
node.host(List, {store: fileObjects("./states")});
export const app = createChannels(node, {connect: () => ({id: "guest"})})
  .live("list:*", List, {join: () => true, read: "todos", calls: ["add"]})
  .attach(createServer().listen(3000));
`,
  "todos-page.ts": `import {connect} from "rollcall/channels/client";
import type {app} from "./todos.js";
const list = connect<typeof app>("/socket").live("list:home");
list.subscribe(({value = []}) => {document.body.innerText = value.join("\\n")});
document.onclick = () => list.calls.add("milk");
`,
  "react-page.js": `import {createElement, StrictMode, useSyncExternalStore} from "react";
import {createRoot} from "react-dom/client";
import {connect} from "rollcall/channels/client";
const client = connect("/socket");
function Todos() {
  const {subscribe, get, calls} = client.live("list:home");
  const {status, value = []} = useSyncExternalStore(subscribe, get);
  return createElement("button", {onClick: () => calls.add("tea")}, \`\${status}: \${value.join()}\`);
}
createRoot(document.body).render(createElement(StrictMode, null, createElement(Todos)));
`,
};

const PRELUDE = `import {checked, defineObject, type ClusterNode} from "rollcall";
import {createChannels} from "rollcall/channels";
import {ChannelError, connect, type Seen} from "rollcall/channels/client";
import {z} from "zod";
import type {app as chat} from "./chat.js";
import type {app as todos} from "./todos.js";
declare const node: ClusterNode;
declare const app: typeof chat;
const room = connect<typeof chat>(["/socket"], {token: async () => "ann"}).channel("room:lobby");
const list = connect<typeof todos>("/socket").live("list:home");
const Counter = defineObject("counter", {
  state: () => ({count: 0}),
  calls: {
    add: checked(z.number(), (self, step) => (self.state.count += step)),
    admin: checked(z.number(), (_self, _input, user: {role: string}) => user.role),
  },
  reads: {count: (state) => state.count, above: (state, floor: number) => state.count - floor},
});
const channels = createChannels(node, {connect: () => ({id: "ann"})});
const join = () => true;
channels.live("counter:*", Counter, {join, read: "above", args: () => [1], calls: ["add"]});
const length: number = await list.calls.add("milk");
const seen: Seen<string[]> = list.get();
room.on("reset", () => room.get().value?.["ann"]?.metas.length);
room.push("say", {text: "hi"}).catch((error) => error instanceof ChannelError && error.outcome);
connect("/socket").live("any").calls.add(1);
connect("/socket").channel("any").on("said", ({line}) => line);
`;

const MISUSES = [
  'connect<typeof chat>("/socket").channel("hall:1")',
  'connect<typeof chat>("/socket").live("room:1").get()',
  'connect<typeof todos>("/socket").channel("list:1").get()',
  'connect<typeof chat>("/socket", {token: () => 1})',
  'room.on("shouted", () => {})',
  'room.on("said", ({text}) => text)',
  'room.push("shout", {text: "hi"})',
  'room.push("say", {text: 1})',
  "list.calls.add(1)",
  'list.calls.remove("milk")',
  "list.calls.todos(undefined)",
  '(await list.calls.add("milk")).length',
  "list.get().value.length",
  "list.subscribe(({value}) => value?.[0]?.toFixed())",
  'app.to("room:1").broadcast("said", {line: 1})',
  'app.to("hall:1").broadcast("said", {line: "hi"})',
  'channels.live("counter:*", Counter, {join, read: "sum"})',
  'channels.live("counter:*", Counter, {join, read: "above", args: () => ["1"]})',
  'channels.live("counter:*", Counter, {join, read: "count", calls: ["admin"]})',
  'channels.channel("room:*", {join, accepts: {say: z.object({})}, emits: {}, on: {}})',
];

/** A TypeScript program that compiles only if the types accept the correct uses and reject every misuse. */
export const CHANNEL_MISUSES = PRELUDE + MISUSES.map((line) => `// @ts-expect-error\n${line};\n`).join("");
