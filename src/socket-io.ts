/** @module rollcall/socket.io */

export type {
  Namespace as AdapterNamespace,
  RecoveryStats,
  RollcallAdapter,
} from "./addons/socket-io/adapter.ts";
export { adapterOf, createAdapter } from "./addons/socket-io/create-adapter.ts";
export {
  createEmitter,
  type Emitter,
  type EmitterTarget,
  type SocketDetails,
} from "./addons/socket-io/emitter.ts";
export type { AdapterStats } from "./addons/socket-io/mesh.ts";
export type { AdapterOptions, EmitterOptions, Migration } from "./addons/socket-io/options.ts";
