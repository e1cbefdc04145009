import { defineObject } from "../../../src/index.ts";

/** An append-only list. Any lost, duplicated or reordered call is visible in its entries. */
export const Ledger = defineObject("ledger", {
  state: () => ({ entries: [] as string[] }),
  calls: {
    /** Appends an entry and returns its index. */
    add(self, entry: string): number {
      return self.state.entries.push(entry) - 1;
    },
  },
  reads: { entries: ({ entries }) => entries },
});
