export type { AccessScope, AccessToken } from "./http/access.ts";
export { parseTokens } from "./http/access.ts";
export type { ServiceLimits } from "./http/limits.ts";
export type { ProbeAddress, ProbeOptions, ServiceOptions } from "./http/options.ts";
export type { Probes } from "./http/probes.ts";
export { startProbes } from "./http/probes.ts";
export type { Service } from "./http/service.ts";
export { startService } from "./http/service.ts";
