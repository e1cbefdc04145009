import type { ClusterNode } from "../../../../src/api/cluster-node.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import type { NodeOptions } from "../../../../src/node/options.ts";
import { MemoryLeases } from "../../../../src/testing/memory-lease-store.ts";
import { Shells } from "../../../support/clusters/shells.ts";

export const TTL_MS = 10_000;

/** A test fixture with nodes in virtual time and in-memory lease servers. */
export interface Fixture {
  readonly shells: Shells;
  readonly store: MemoryLeases;
  start(name: string, options?: Partial<NodeOptions>): Promise<ClusterNode>;
  /** Returns the error that the promise rejects with. */
  failure(promise: Promise<unknown>): Promise<unknown>;
  cutAll(): void;
  healAll(): void;
}

export function setUp(seed: string, servers = 3): Fixture {
  const shells = new Shells(seed);
  const { clock } = shells;
  const store = new MemoryLeases({ clock, random: new SeededRandom(`${seed} servers`), servers });
  return {
    shells,
    store,
    start: (name, options) => shells.start(name, { leases: store, ...options }),
    failure: (promise) =>
      shells.until(
        promise.then(
          (value) => {
            throw new Error(`it did not fail: ${String(value)}`);
          },
          (error: unknown) => error,
        ),
      ),
    cutAll: () => {
      for (const server of store.servers.keys()) store.cut(server);
    },
    healAll: () => {
      for (const server of store.servers.keys()) store.heal(server);
    },
  };
}

/** Simulates a machine that sleeps for `ms`: the wall clock advances, but no timer fires. */
export function stall(shells: Shells, ms: number): void {
  shells.clock.wallOffsetMs += ms;
}
