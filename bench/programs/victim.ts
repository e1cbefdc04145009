// A node of its own, for a benchmark that kills it. Its only argument is a `VictimSetup` in JSON.
import { startNode } from "../../src/index.ts";
import { nodeOptions, type VictimSetup } from "./victim-setup.ts";

process.once("disconnect", () => process.exit(1));

const setup = JSON.parse(process.argv[2] ?? "") as VictimSetup;
const node = await startNode({ ...nodeOptions(setup), name: "victim" });
const holder = node.spawn();
const names = Array.from({ length: setup.names }, (_, index) => `victim-${index}`);
await Promise.all(names.map((name) => node.names.register(name, holder)));
