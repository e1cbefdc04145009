import { optionsFromEnvironment, serviceNamed, startNode } from "rollcall";

const node = await startNode(optionsFromEnvironment());
const prices = node.service(serviceNamed("prices"));
console.log("an apple costs", await prices.quote("apple")); // one copy answers
node.groups.publish("caches", "apple"); // every copy gets this
await node.drain();
