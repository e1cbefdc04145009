/** @module rollcall/jetstream */

export { jetstreamLeases } from "./drivers/jetstream/leases.ts";
export type { JetstreamLeasesOptions } from "./drivers/jetstream/options.ts";
export type { LeaseStore } from "./lease/port.ts";
