import { nameOfNode } from "../kernel/ids.ts";
import type { NewPeer } from "./membership-types.ts";
import type { NodeView } from "./types.ts";

export function viewOf(peer: NewPeer, state: "up" | "suspect"): NodeView {
  return { id: peer.id, name: nameOfNode(peer.id), state, scopes: peer.scopes };
}
