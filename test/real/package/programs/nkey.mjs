import { natsBus, startNode } from "rollcall";

const [servers, nkeySeed] = process.argv.slice(2);
const node = await startNode({ cluster: "nkey", bus: natsBus({ servers, nkeySeed }) });
const double = node.spawn((number) => 2 * number);
console.log(JSON.stringify({ answer: await node.call(double, 21) }));
await node.stop();
