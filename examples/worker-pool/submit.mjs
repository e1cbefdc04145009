import { optionsFromEnvironment, serviceNamed, startNode } from "rollcall";

const node = await startNode(optionsFromEnvironment());
const images = node.service(serviceNamed("images"), { timeoutMs: 60_000 }); // includes the wait for a worker
await Promise.all(Array.from({ length: 10 }, async (_, n) => console.log(await images.resize(`${n}.png`))));
await node.drain();
