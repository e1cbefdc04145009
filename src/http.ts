/** @module rollcall/http */

export type { AccessScope, AccessToken } from "./addons/http/access.ts";
export { parseTokens } from "./addons/http/access.ts";
export type { ServiceLimits } from "./addons/http/limits.ts";
export type { ProbeAddress, ProbeOptions, ServiceOptions } from "./addons/http/options.ts";
export type { Probes } from "./addons/http/probes.ts";
export { startProbes } from "./addons/http/probes.ts";
export type { Service } from "./addons/http/service.ts";
export { startService } from "./addons/http/service.ts";
