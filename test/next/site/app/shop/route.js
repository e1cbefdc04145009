import { getNode } from "../../cluster.mjs";
import { Cart, Prices } from "../../shop.mjs";

export const dynamic = "force-dynamic";

export async function GET() {
  const node = await getNode();
  return Response.json([await node.object(Cart, "ann").add(), await node.service(Prices).quote()]);
}
