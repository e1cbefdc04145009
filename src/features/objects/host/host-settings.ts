import type { StoreClient } from "../stores/client/store-client.ts";
import type { AnyDefinition } from "../types.ts";

/** The checked arguments of `node.host()`. */
export interface HostSettings {
  readonly type: string;
  readonly definition: AnyDefinition;
  readonly store: StoreClient | undefined;
  readonly maxObjects: number;
  readonly deployment: number;
}
