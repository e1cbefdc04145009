import type { NodeId } from "../kernel/ids.ts";
import type { Hello } from "./protocol.ts";

/** What a node does when it meets another node with the same name. */
type DuplicateNameAction =
  /** Reply with a hello, so that the other node can decide, or prove that it is alive. */
  | "greet"
  /** Tell the other node to close, echoing the nonce of its hello. */
  | "dismiss"
  /** This node must close. */
  | "yield";

/**
 * Decides between two live nodes with the same name, which started together or met when a partition healed. The earlier node
 * stays and the later one closes. Only the earlier node decides, so they never both stay or both close.
 *
 * There is one exception. 1. The earlier n1 is paused or cut off until its peers declare it down. 2. A later n1 starts, finds the
 * name unused, and takes over. 3. The earlier n1 resumes. It knows that it was away, so it yields, but only after the later one
 * has proved that it is alive by echoing a nonce.
 *
 * @param proven true if the hello echoes a nonce that this node issued after it resumed
 */
export function resolveDuplicateName(
  self: NodeId,
  other: NodeId,
  hello: Hello,
  wasAway: boolean,
  proven: boolean,
): DuplicateNameAction {
  if (self > other) return "greet";
  if (wasAway && hello.replaces) return proven ? "yield" : "greet";
  return hello.nonce === 0 ? "greet" : "dismiss";
}
