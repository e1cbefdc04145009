// Sends 600 MB to a stuck process, as if in a container of 512 MiB. Counts the calls of `node:v8` that visit Bun's whole heap.
import { createRequire } from "node:module";

const v8 = createRequire(import.meta.url)("node:v8");
let heapVisits = 0;
for (const name of ["getHeapStatistics", "getHeapSpaceStatistics"]) {
  const real = v8[name];
  v8[name] = () => {
    heapVisits += 1;
    return real();
  };
}
process.constrainedMemory = () => 512 * 2 ** 20;

const { optionsFromEnvironment, startNode } = await import("rollcall");
const node = await startNode(optionsFromEnvironment());
const stuck = node.spawn(() => new Promise(() => {}));
for (let sent = 0; sent < 6_000; sent += 1) {
  node.send(stuck, String(sent).padEnd(100_000));
  await new Promise(setImmediate);
}
const keptMb = (6_000 - node.stats().messages.mailboxFull) / 10;
console.log(JSON.stringify({ heapVisits, keptMb }));
await node.stop();
