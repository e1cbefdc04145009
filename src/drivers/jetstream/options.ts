import { z } from "zod";
import { EXPECTED as BUS_TAKES, checkNatsOptions, type NatsBusOptions } from "../../clients/nats/options.ts";
import { checkBusOptions } from "../../clients/options.ts";
import { MIN_STREAM_BYTES } from "../../lease/limits.ts";
import { EXPECTED_LEASE_OPTIONS, LEASE_OPTIONS, leaseSettingsOf } from "../../lease/options.ts";

/**
 * Options of `jetstreamLeases`. The connection options are those of `natsBus`. All nodes that share a bucket must use the same
 * lease settings. A node that differs is refused.
 */
export interface JetstreamLeasesOptions extends Omit<NatsBusOptions, "connection" | "advisories"> {
  /**
   * The number of NATS servers that store the lease log: 1, 3 or 5. Default: 3, which survives the loss of one server, or 1 if
   * the server is not in a cluster. Without this option, an existing stream with one replica is used too.
   */
  readonly replicas?: 1 | 3 | 5 | undefined;
  /**
   * How long a session lasts if it is not renewed: a whole number of milliseconds, 50 to 600,000. Default 30,000, because a NATS
   * cluster may take 10 s to elect a new stream leader, and no session can be renewed during that time.
   */
  readonly ttlMs?: number | undefined;
  /** Maximum difference between the clock rates of two machines: 0.01 is one percent. 0 to 0.2. Default 0.01. */
  readonly clockRateBound?: number | undefined;
  /**
   * Names the stream, `rollcall-lease-<bucket>`, and its subjects, `rollcall-lease.<bucket>.>`. Clusters with the same bucket share
   * their strict names. 1 to 64 letters, digits, dashes and underscores. Default: `ROLLCALL_LEASE_NAMESPACE`, or else the cluster's name.
   */
  readonly bucket?: string | undefined;
  /**
   * The stream's size limit in bytes, if this node creates it: a whole number from 65,536. An existing stream keeps its limit.
   * Default: no limit, which some accounts do not allow. `docs/jetstream.md` explains how much is needed.
   */
  readonly maxBytes?: number | undefined;
}

export type JetstreamLeasesSettings = Readonly<ReturnType<typeof checkJetstreamLeases>>;

const FUNCTION_NAME = "jetstreamLeases";
const DEFAULT_BUCKET = "default";
const DEFAULT_TTL_MS = 30_000;

/** `natsBus` has two more options, which do not apply here. */
const { advisories, connection, ...reaching } = BUS_TAKES;
const EXPECTED = {
  ...reaching,
  replicas: "1, 3 or 5",
  ttlMs: EXPECTED_LEASE_OPTIONS.ttlMs,
  clockRateBound: EXPECTED_LEASE_OPTIONS.clockRateBound,
  bucket: "1 to 64 letters, digits, dashes and underscores",
  maxBytes: `a whole number of bytes from ${MIN_STREAM_BYTES}`,
};
/** Only the lease options. The connection options are validated as for `natsBus`. */
const leaseSchema = z.looseObject({
  replicas: z.union([z.literal(1), z.literal(3), z.literal(5)]).optional(),
  ttlMs: LEASE_OPTIONS.ttlMs,
  clockRateBound: LEASE_OPTIONS.clockRateBound,
  bucket: z
    .string()
    .regex(/^[A-Za-z0-9_-]{1,64}$/)
    .optional(),
  maxBytes: z.int().min(MIN_STREAM_BYTES).optional(),
});

/** @throws InvalidArgumentError for the first invalid option */
export function checkJetstreamLeases(input: unknown) {
  const { bucket, clockRateBound, maxBytes, replicas, ttlMs, ...rest } = checkBusOptions(
    FUNCTION_NAME,
    leaseSchema,
    input,
    EXPECTED,
  );
  const unknownOption = Object.keys(rest).find((name) => !(name in EXPECTED));
  if (unknownOption !== undefined)
    checkBusOptions(FUNCTION_NAME, z.strictObject({}), { [unknownOption]: rest[unknownOption] }, EXPECTED);
  // Session expiry does not depend on any server's wall clock.
  const lease = leaseSettingsOf({ ttlMs: ttlMs ?? DEFAULT_TTL_MS, clockRateBound, serverStepMs: 0 });
  return {
    nats: checkNatsOptions(rest, FUNCTION_NAME),
    lease,
    replicas,
    bucket: bucket ?? DEFAULT_BUCKET,
    maxBytes,
  };
}
