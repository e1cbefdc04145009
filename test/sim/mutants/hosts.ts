import {
  INVARIANT_AT_MOST_ONE_LEASE_HOLDER,
  INVARIANT_GRANTS_RESUME,
  INVARIANT_HANDOVER_KEEPS_GRANTING,
} from "../../../tools/sim/leases/invariants.ts";
import { INVARIANT_KEEPS_LEASES } from "../../../tools/sim/liveness/invariants.ts";
import type { Mutant } from "./mutant.ts";

const HOSTED = "src/api/hosted-leases.ts";

/** Bugs in the change of the embedded bus's host. */
export const HOSTS: readonly Mutant[] = [
  {
    name: "hosts: every host has the same guard id",
    tier: "hosts",
    edits: [{ file: HOSTED, find: ", run: this.#run", replace: "" }],
    detectedBy: [INVARIANT_AT_MOST_ONE_LEASE_HOLDER],
    seeds: 76,
  },
  {
    name: "hosts: holders cannot reclaim their names",
    tier: "hosts",
    edits: [{ file: HOSTED, find: "allowsReclaim: true", replace: "allowsReclaim: false" }],
    detectedBy: [INVARIANT_KEEPS_LEASES],
    seeds: 31,
  },
  {
    name: "hosts: a node takes an older successor's clock for a jump",
    tier: "hosts",
    edits: [
      {
        file: "src/lease/quorum/server-session.ts",
        find: "last === undefined || this.#core.sharesClock",
        replace: "last === undefined",
      },
    ],
    detectedBy: [INVARIANT_KEEPS_LEASES],
    seeds: 40,
  },
  {
    name: "hosts: a new host has no quiet time",
    tier: "hosts",
    edits: [{ file: HOSTED, find: "(isExact ? 0 : QUIET_MS)", replace: "0" }],
    detectedBy: [INVARIANT_AT_MOST_ONE_LEASE_HOLDER],
    seeds: 44,
  },
  {
    name: "hosts: a quiet host hands over",
    tier: "hosts",
    edits: [{ file: HOSTED, find: "if (this.#now() < this.#quietUntilMs) return undefined;", replace: "" }],
    detectedBy: [INVARIANT_AT_MOST_ONE_LEASE_HOLDER],
    seeds: 79,
  },
  {
    name: "hosts: a late handover does not extend its sessions",
    tier: "hosts",
    edits: [
      { file: HOSTED, find: "return { upMs, clusters: renewed };", replace: "return { upMs, clusters };" },
    ],
    detectedBy: [INVARIANT_AT_MOST_ONE_LEASE_HOLDER],
    seeds: 166,
  },
  {
    name: "hosts: the late handover of a waiting host is used",
    tier: "hosts",
    edits: [{ file: HOSTED, find: "ageMs >= ttlMs / 2 || upMs < ttlMs", replace: "ageMs >= ttlMs / 2" }],
    detectedBy: [INVARIANT_AT_MOST_ONE_LEASE_HOLDER],
    seeds: 78,
  },
  {
    name: "hosts: a waiting host hands over no claims",
    tier: "hosts",
    edits: [
      {
        file: "src/lease/memory/server.ts",
        find: "this.#options.allowsReclaim ? this.#data?.needsFloor === false : this.isReady",
        replace: "this.isReady",
      },
    ],
    detectedBy: [INVARIANT_AT_MOST_ONE_LEASE_HOLDER],
    seeds: 237,
  },
  {
    name: "hosts: a successor ignores each handover",
    tier: "hosts",
    edits: [
      {
        file: HOSTED,
        find: "estate && decodeLeaseHandover(estate)",
        replace: "undefined as LeaseHandover | undefined",
      },
    ],
    detectedBy: [INVARIANT_HANDOVER_KEEPS_GRANTING],
    seeds: 37,
  },
  {
    name: "hosts: a host without a handover waits twice as long",
    tier: "hosts",
    edits: [{ file: HOSTED, find: "(handover?.upMs ?? 0)", replace: "(handover?.upMs ?? -settings.ttlMs)" }],
    detectedBy: [INVARIANT_GRANTS_RESUME],
    seeds: 35,
  },
];
