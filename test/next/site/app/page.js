import { getNode } from "../cluster.mjs";
import { Cart } from "../shop.mjs";

export const dynamic = "force-dynamic";

export default async function Page() {
  const node = await getNode();
  return <p>{await node.object(Cart, "ann").add()}</p>;
}
