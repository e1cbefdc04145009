// Prints the requests whose errors have the caller in their stack.
import { defineObject, defineService, optionsFromEnvironment, startNode } from "rollcall";

const node = await startNode(optionsFromEnvironment());
const calls = { fail: () => Promise.reject(new Error("declined")) };
const Billing = defineService("billing", { calls });
const Cart = defineObject("cart", { state: () => ({}), calls });
node.serve(Billing);
node.host(Cart);
const spawn = () => node.spawn(() => {});
await node.names.register("taken", spawn());

const requests = {
  call: () => node.call({ name: "free" }, 1),
  register: () => node.names.register("taken", spawn()),
  waitFor: () => node.names.waitFor("free", { timeoutMs: 1 }),
  service: () => node.service(Billing).fail(),
  object: () => node.object(Cart, "a").fail(),
};
async function chargeCustomer(request) {
  await request();
}
const named = [];
for (const [name, request] of Object.entries(requests))
  await chargeCustomer(request).catch(({ stack }) => stack.includes("chargeCustomer") && named.push(name));
console.log(JSON.stringify(named));
await node.stop();
