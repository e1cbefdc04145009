/** @module rollcall/nats */

export { createBridge } from "./addons/nats/bridge.ts";
export type {
  Bridge,
  BridgeLimits,
  BridgeOptions,
  ExposeOptions,
  FeedListener,
  Intake,
  NatsHandle,
} from "./addons/nats/types.ts";
