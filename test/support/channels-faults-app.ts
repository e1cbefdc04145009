import { z } from "zod";
import { createChannels } from "../../src/channels.ts";
import { type ClusterNode, checked, defineObject, type ObjectStore } from "../../src/index.ts";

export const ROOM = "room:main";
export const LEDGER = "ledger:main";

export type FaultsApp = ReturnType<typeof serveFaultsApp>["app"];

/** The status that the test server reports over HTTP. */
export interface ServerReport {
  readonly ownsHistory: boolean;
  readonly ownsLedger: boolean;
  /** The ledger's saved entries, read directly instead of through a subscription. */
  readonly entries: readonly string[];
}

/** The app for fault tests: one chat room with history, and one ledger object that clients watch live. */
export function serveFaultsApp(node: ClusterNode, store: ObjectStore) {
  const Ledger = defineObject("ledger", {
    state: () => ({ entries: [] as string[] }),
    calls: { add: checked(z.string(), (self, entry) => self.state.entries.push(entry) - 1) },
    reads: { entries: ({ entries }) => entries, owner: () => process.pid },
  });
  node.host(Ledger, { store });
  const Line = z.object({ line: z.string() });
  const app = createChannels(node, { store, connect: ({ token }) => ({ id: token ?? "guest" }) })
    .channel("room:*", {
      history: true,
      join: () => true,
      accepts: { say: Line },
      emits: { said: Line },
      on: {
        // Two broadcasts are in flight at once, so that the test sees whether the node keeps their order.
        async say({ line }, { broadcast }) {
          await Promise.all(["a", "b"].map((part) => broadcast("said", { line: line + part })));
        },
      },
    })
    .live("ledger:*", Ledger, { join: () => true, read: "entries", calls: ["add"] });
  const report = async (): Promise<ServerReport> => {
    const ledger = node.object(Ledger, "main");
    const [owner, entries] = await Promise.all([ledger.owner(), ledger.entries()]);
    const ownsLedger = owner === process.pid;
    // The room's history is the only active object besides the ledger.
    return { ownsLedger, ownsHistory: node.stats().objects.active > Number(ownsLedger), entries };
  };
  return { app, report };
}
