import type { System } from "./system.ts";

/** Loaded late, so that a process loads only the packages that it uses. */
export const SYSTEMS = {
  rollcall: async () => (await import("./rollcall.ts")).services,
  pick: async () => (await import("./rollcall.ts")).pickAndCall,
  moleculer: async () => (await import("./moleculer.ts")).moleculer,
  nats: async () => (await import("./nats.ts")).natsServices,
} as const satisfies Record<string, () => Promise<System>>;

export type SystemKind = keyof typeof SYSTEMS;
