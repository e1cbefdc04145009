export { adapterOf, createAdapter, type RollcallAdapter } from "./socket-io/adapter.ts";
export { createEmitter, type Emitter, type EmitterTarget, type SocketDetails } from "./socket-io/emitter.ts";
export type { AdapterStats } from "./socket-io/mesh.ts";
export type { AdapterOptions, EmitterOptions } from "./socket-io/options.ts";
