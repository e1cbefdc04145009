import { test as base, describe } from "vitest";
import { describeAlarms } from "./objects-store/alarms.ts";
import { describeConcurrency } from "./objects-store/concurrency.ts";
import type { ObjectStoreHarness, StoreFixture } from "./objects-store/fixture.ts";
import { describeKeys } from "./objects-store/keys.ts";
import { describeListing } from "./objects-store/listing.ts";
import { describeSaves } from "./objects-store/saves.ts";
import { describeTurns } from "./objects-store/turns.ts";

export type { ObjectStoreHarness } from "./objects-store/fixture.ts";

/**
 * Defines the contract tests that every object store must pass.
 *
 * @param makeHarness creates an empty store for each test
 */
export function describeObjectStore(name: string, makeHarness: () => Promise<ObjectStoreHarness>): void {
  describe(name, () => {
    const test = base.extend<StoreFixture>({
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
    describeConcurrency(test);
  });
}
