// Saves an object in the folder `STATES`, and prints the store's keys.
import { defineObject, fileObjects, optionsFromEnvironment, startNode } from "rollcall";

const Counter = defineObject("counter", {
  state: () => ({ count: 0 }),
  calls: { add: (self) => ++self.state.count },
});
const store = fileObjects(process.env.STATES);
const node = await startNode(optionsFromEnvironment());
node.host(Counter, { store });
await node.object(Counter, "a", { timeoutMs: 120_000 }).add();
await node.drain();
console.log(JSON.stringify((await store.list("counter", { prefix: "", limit: 10 })).keys));
