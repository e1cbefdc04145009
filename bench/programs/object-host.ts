// A node with all objects of a round, for a benchmark that kills it, or has it drain by a message. Its arguments are an
// `ObjectHostSetup` in JSON, and the number of the round.
import { redisStore } from "../benchmarks/redis-store.ts";
import { counterOf, type ObjectHostSetup, startObjectNode } from "./object-host-setup.ts";

process.once("disconnect", () => process.exit(1));

const setup = JSON.parse(process.argv[2] ?? "") as ObjectHostSetup;
const round = Number(process.argv[3]);
const node = await startObjectNode(setup, `leaver-${round}`);
node.host(counterOf(setup, round), {
  store: redisStore(setup.redisUrls[0] ?? ""),
  deployment: 1,
});
process.once("message", () => void node.drain().then(() => process.send?.("drained")));
