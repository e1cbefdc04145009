import { createChannels } from "rollcall/channels";
import { z } from "zod";
import { getNode } from "./cluster.mjs";
import { Cart, greet, Prices } from "./shop.mjs";

const node = await getNode();
await globalThis.app?.close();
globalThis.app = createChannels(node, { connect: () => ({ id: "ann" }) })
  .channel("room", { join: () => true, history: true, accepts: { greet: z.object({}) }, on: { greet } })
  .attach(globalThis.server);

export const handle = () => Promise.all([node.object(Cart, "ann").add(), node.service(Prices).quote()]);
