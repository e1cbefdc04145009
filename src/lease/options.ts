import { z } from "zod";
import { DEFAULT_LEASE_SETTINGS, type LeaseSettings, leaseTimes } from "./settings.ts";

/** The options that `redisLeases` and `postgresLeases` have in common. */
export const LEASE_OPTIONS = {
  ttlMs: z.int().optional(),
  clockRateBound: z.number().optional(),
  serverStepMs: z.int().optional(),
  namespace: z
    .string()
    .regex(/^[A-Za-z0-9._-]{1,64}$/)
    .optional(),
};

export const EXPECTED_LEASE_OPTIONS = {
  ttlMs: "a whole number of milliseconds from 50 to 600000",
  clockRateBound: "a number from 0 to 0.2",
  serverStepMs: "a whole number of milliseconds from 0",
  namespace: "1 to 64 letters, digits, dots, dashes and underscores",
};

/** Fills in the defaults. @throws InvalidArgumentError if no lease could be held with these settings */
export function leaseSettingsOf(
  given: { readonly [K in keyof LeaseSettings]?: number | undefined },
): LeaseSettings {
  const settings = {
    ttlMs: given.ttlMs ?? DEFAULT_LEASE_SETTINGS.ttlMs,
    clockRateBound: given.clockRateBound ?? DEFAULT_LEASE_SETTINGS.clockRateBound,
    serverStepMs: given.serverStepMs ?? DEFAULT_LEASE_SETTINGS.serverStepMs,
  };
  leaseTimes(settings);
  return settings;
}
