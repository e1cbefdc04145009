import { InvalidArgumentError, UnauthorizedError } from "../kernel/errors/errors.ts";
import { incarnationOf, type NodeId } from "../kernel/ids.ts";
import type { NodePackage } from "./membership-types.ts";
import type { Hello } from "./protocol.ts";

export function otherSecretError(other: NodeId): UnauthorizedError {
  return new UnauthorizedError(
    `The node ${other} has another secret, or only one side has a secret. Give both nodes the same ROLLCALL_SECRET, or option secret. To change it, see "Changing the secret" in docs/options.md.`,
  );
}

/**
 * Decides about a node that is not up. A starting node without a cluster name closes before it replies to a node of another
 * package, so that node never admits it. If two such nodes meet when both run, as after one has hung, the later one closes.
 *
 * @returns the error with which this node must close, or "ignore" if the other node must
 */
export function resolveOtherPackage(
  self: NodeId,
  own: NodePackage | undefined,
  isStarting: boolean,
  other: NodeId,
  { isExclusive, packageName, workspace }: Hello,
): "admit" | "ignore" | InvalidArgumentError {
  if (own?.isExclusive !== true || packageName === undefined || packageName === own.name) return "admit";
  if (workspace !== undefined && workspace === own.workspace) return "admit";
  if (!isStarting && !isExclusive) return "admit";
  if (!isStarting && incarnationOf(self) < incarnationOf(other)) return "ignore";
  const message = `This node of the package ${JSON.stringify(own.name)} has no cluster name other than "default", and found the node ${other} of the package ${JSON.stringify(packageName)}. Set ROLLCALL_CLUSTER: to a different name for each project, or to the same name if they belong together.`;
  return new InvalidArgumentError("ROLLCALL_CLUSTER", undefined, "a cluster name", message);
}
