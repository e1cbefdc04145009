import { optionsFromEnvironment, startNode } from "rollcall";
import { Checkout, NotLoggedIn, OutOfStock } from "./shop.js";

const node = await startNode(optionsFromEnvironment());
const checkout = node.service(Checkout, { meta: { token: process.argv[2] } });
try {
  console.log(await checkout.buy("apple", 3));
} catch (error) {
  if (error instanceof OutOfStock) console.log(`only ${error.data.left} left`);
  else if (error instanceof NotLoggedIn) console.log("please log in");
  else throw error;
} finally {
  await node.stop();
}
