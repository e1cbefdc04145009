import { test as base, describe } from "vitest";
import { describeAlarms } from "./objects-store/alarms.ts";
import { describeHistories } from "./objects-store/histories.ts";
import { describeKeys } from "./objects-store/keys.ts";
import { describeListing } from "./objects-store/listing.ts";
import { describeSaves } from "./objects-store/saves.ts";
import type { ObjectStoreHarness, Stage } from "./objects-store/stage.ts";
import { describeTurns } from "./objects-store/turns.ts";

export type { ObjectStoreHarness } from "./objects-store/stage.ts";

/**
 * Defines the contract tests that every object store must pass.
 *
 * @param makeHarness creates an empty store for each test
 */
export function describeObjectStore(name: string, makeHarness: () => Promise<ObjectStoreHarness>): void {
  describe(name, () => {
    const test = base.extend<Stage>({
      // biome-ignore lint/correctness/noEmptyPattern: vitest reads what a fixture needs from this pattern.
      clients: async ({}, use) => {
        await using harness = await makeHarness();
        await use([await harness.open(), await harness.open(), await harness.open()]);
      },
      store: ({ clients }, use) => use(clients[0]),
    });

    describeTurns(test);
    describeSaves(test);
    describeKeys(test);
    describeAlarms(test);
    describeListing(test);
    describeHistories(test);
  });
}
