// Enables the fake timers of node:test after importing Rollcall, and prints how a call without an answer ends.
import { mock } from "node:test";
import { optionsFromEnvironment, startNode } from "rollcall";

mock.timers.enable();
const node = await startNode(optionsFromEnvironment());
const silent = node.spawn(() => new Promise(() => {}));
console.log(JSON.stringify(await node.call(silent, "?", { timeoutMs: 20 }).catch(({ code }) => code)));
await node.stop();
