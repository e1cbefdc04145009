import type { ClusterNode, Process } from "../../src/index.ts";
import { sendInLanes } from "./sending.ts";

/** Enough to keep the bus busy. */
const IN_FLIGHT = 1_000;

/** Nothing is measured yet: on a busy machine it takes as long as it takes. */
const PATIENCE_MS = 300_000;

/** Registers many names before a contest begins. */
export function fillNames(
  node: ClusterNode,
  count: number,
  nameOf: (item: number) => string,
  holderOf: (item: number) => Process,
  metaOf?: (item: number) => unknown,
): Promise<void> {
  return sendInLanes(count, IN_FLIGHT, (item) =>
    node.names.register(nameOf(item), holderOf(item), { meta: metaOf?.(item), timeoutMs: PATIENCE_MS }),
  );
}
