import type { HostView } from "../../../../../src/features/objects/cluster.ts";
import type { HostMeta } from "../../../../../src/features/objects/host-meta.ts";
import { bitsOf } from "../../../../../src/features/objects/shards.ts";
import { StoreClient } from "../../../../../src/features/objects/stores/client/store-client.ts";
import { SeededRandom } from "../../../../../src/kernel/random.ts";
import type { Clock } from "../../../../../src/kernel/time/clock.ts";

export const hang = (): Promise<never> => new Promise(() => undefined);

/** A member of a host group, on the node of the same name. By default it takes shards and owns none. */
export function hostView(name: string, meta: Partial<HostMeta> = {}): HostView {
  const all = { shards: bitsOf([]), deployment: 0, strict: false, isStored: false, isAble: true, ...meta };
  return { pid: name, node: name, name, meta: all } as HostView;
}

export function clientOf(store: object, clock: Clock): StoreClient {
  const limits = { storeRequests: 4_096, storeBytes: 2 ** 26 };
  return new StoreClient(store as never, clock, new SeededRandom("store"), limits);
}
