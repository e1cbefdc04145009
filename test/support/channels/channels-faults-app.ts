import { z } from "zod";
import { createChannels } from "../../../src/channels.ts";
import {
  type ClusterNode,
  checked,
  defineObject,
  type ObjectStore,
  type Routing,
} from "../../../src/index.ts";

export const ROOM = "room:main";
export const LEDGER = "ledger:main";
export const LOBBY = "lobby";

export type FaultsApp = ReturnType<typeof serveFaultsApp>["app"];

/** The status that the test server reports over HTTP. */
export interface ServerReport {
  readonly ownsHistory: boolean;
  readonly ownsLedger: boolean;
  /** The ledger's saved entries, read directly instead of through a subscription. */
  readonly entries: readonly string[];
}

/** The app for fault tests: a chat room with history, a ledger object that clients watch live, and a lobby with presence. */
export function serveFaultsApp(node: ClusterNode, store: ObjectStore, routing: Routing) {
  const Ledger = defineObject("ledger", {
    state: () => ({ entries: [] as string[] }),
    calls: { add: checked(z.string(), (self, entry) => self.state.entries.push(entry) - 1) },
    reads: { entries: ({ entries }) => entries, owner: () => process.pid },
  });
  node.host(Ledger, { store });
  const Line = z.object({ line: z.string() });
  const app = createChannels(node, { store, routing, connect: ({ token }) => ({ id: token ?? "guest" }) })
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
    // History and live objects do not use the pub-sub, so only this channel depends on the routing.
    .channel(LOBBY, {
      presence: true,
      join({ track }) {
        track({});
        return true;
      },
      accepts: { shout: Line },
      emits: { shouted: Line },
      on: { shout: (input, { broadcast }) => broadcast("shouted", input) },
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
