import type { ClusterNode, Presence } from "rollcall";
import type { Channels } from "rollcall/channels";
import { z } from "zod";

const NODES = "nodes";

/** Adds a channel that sends pages the names of the running nodes. Each node is present in its topic until it stops or is lost. */
export function addNodes<U, A>(app: Channels<U, A>, node: ClusterNode, presence: Presence) {
  presence.track(node.spawn(), NODES, node.name);
  const pages = new Set<() => void>();
  const follow = async (): Promise<void> => {
    for await (const _change of presence.watch(NODES)) for (const update of pages) update();
  };
  // The watch fails only together with the node, which `Site.closed` reports.
  follow().catch(() => {});
  return app.channel(NODES, {
    accepts: {},
    emits: { nodes: z.object({ names: z.array(z.string()) }) },
    join({ push, signal }) {
      const update = (): void => void push("nodes", { names: Object.keys(presence.list(NODES)) });
      pages.add(update);
      signal.addEventListener("abort", () => pages.delete(update));
      update();
      return true;
    },
    on: {},
  });
}
