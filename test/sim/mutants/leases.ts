import {
  INVARIANT_AT_MOST_ONE_LEASE_HOLDER,
  INVARIANT_FENCING_TOKENS_INCREASE,
  INVARIANT_FREE_LEASE_CAN_BE_ACQUIRED,
  INVARIANT_LEASE_HISTORY_IS_LINEARIZABLE,
} from "../../../tools/sim/leases/invariants.ts";
import { INVARIANT_KEEPS_LEASES, INVARIANT_SETTLES } from "../../../tools/sim/liveness/invariants.ts";
import type { Mutant } from "./mutant.ts";

const QUORUM = "src/lease/quorum";

/** Disables the repair of missing votes. Normally it is so fast that a server rarely lacks a vote. */
const NO_REPAIR = [
  {
    file: `${QUORUM}/held-names.ts`,
    find: "if (missing === undefined || missing.size === 0 || session === undefined) return;",
    replace: "if (missing === undefined || missing.size >= 0 || session === undefined) return;",
  },
];

/** Stops clients from proposing a fencing token, so each server issues its own next token and the tokens differ. */
const NO_PROPOSALS = [
  {
    file: `${QUORUM}/core.ts`,
    find: "return Math.min(MAX_TOKEN, Math.max(",
    replace: "return Math.min(1, Math.max(",
  },
];

const NO_REPAIR_OR_PROPOSALS = [...NO_REPAIR, ...NO_PROPOSALS];

/** Bugs in leases. The first six are protocol variants that look correct but that a model checker showed to be unsafe. */
export const LEASES: readonly Mutant[] = [
  {
    name: "leases: votes and renewals may come from different majorities",
    tier: "leases",
    setupEdits: NO_REPAIR,
    edits: [
      {
        file: `${QUORUM}/held-names.ts`,
        find: "(mask & link.bit) !== 0 && link.leftMs >= leftMs",
        replace: "link.leftMs >= leftMs",
      },
    ],
    detectedBy: [INVARIANT_AT_MOST_ONE_LEASE_HOLDER],
    seeds: 1_000,
  },
  {
    name: "leases: a reopened session keeps its votes",
    tier: "leases",
    setupEdits: NO_REPAIR,
    edits: [
      {
        file: `${QUORUM}/held-names.ts`,
        find: "this.#setMask(entry, reclaimByMs === undefined ? mask & ~link.bit : RECLAIMING);",
        replace: "",
      },
    ],
    detectedBy: [INVARIANT_AT_MOST_ONE_LEASE_HOLDER],
    seeds: 1_000,
  },
  {
    name: "leases: a vote from an abandoned session still counts",
    tier: "leases",
    edits: [
      {
        file: `${QUORUM}/held-names.ts`,
        find: "if (session !== undefined && link.session === session) mask",
        replace: "if (session !== undefined) mask",
      },
    ],
    detectedBy: [INVARIANT_AT_MOST_ONE_LEASE_HOLDER],
    seeds: 400,
  },
  {
    name: "leases: a restarted server votes without waiting out its guard period",
    tier: "leases",
    setupEdits: NO_REPAIR,
    edits: [
      {
        file: "src/lease/memory/server.ts",
        find: "data.guardUntilMs = nowMs + this.#times.guardMs;",
        replace: "data.guardUntilMs = nowMs;",
      },
    ],
    detectedBy: [INVARIANT_AT_MOST_ONE_LEASE_HOLDER],
    seeds: 1_000,
  },
  {
    name: "leases: a fencing token is used before a majority has stored it",
    tier: "leases",
    setupEdits: NO_PROPOSALS,
    edits: [
      {
        file: `${QUORUM}/ballot.ts`,
        find: "if (same.length >= core.majority) this.#win(same);",
        replace: "if (same.length >= 0) this.#win(granted);",
      },
    ],
    detectedBy: [INVARIANT_FENCING_TOKENS_INCREASE, INVARIANT_LEASE_HISTORY_IS_LINEARIZABLE],
    seeds: 3_000,
  },
  {
    name: "leases: a server that lost its data restarts its fencing tokens at one",
    tier: "leases",
    setupEdits: NO_REPAIR_OR_PROPOSALS,
    edits: [
      {
        file: `${QUORUM}/recovery.ts`,
        find: "this.#recover(link, guard, Math.max(...tokens), false);",
        replace: "this.#recover(link, guard, 1, false);",
      },
    ],
    detectedBy: [INVARIANT_FENCING_TOKENS_INCREASE],
    seeds: 3_000,
  },
  {
    name: "leases: a holder measures its lease from the reply instead of the request",
    tier: "leases",
    edits: [
      {
        file: `${QUORUM}/server-session.ts`,
        find: "sent.elapsedMs + lifeMs",
        replace: "this.#core.elapsedMs + lifeMs",
      },
    ],
    detectedBy: [INVARIANT_AT_MOST_ONE_LEASE_HOLDER],
    seeds: 1_720,
  },
  {
    name: "leases: a holder ignores the time that its host was suspended",
    tier: "leases",
    edits: [
      {
        file: `${QUORUM}/core.ts`,
        find: "this.elapsedMs += Math.max(0, aheadMs - this.#wallAheadMs);",
        replace: "",
      },
    ],
    detectedBy: [INVARIANT_AT_MOST_ONE_LEASE_HOLDER],
    seeds: 1_000,
  },
  {
    name: "leases: a minority of the servers counts as a quorum",
    tier: "leases",
    edits: [
      {
        file: "src/lease/settings.ts",
        find: "return Math.floor(servers / 2) + 1;",
        replace: "return Math.floor(servers / 2);",
      },
    ],
    detectedBy: [INVARIANT_AT_MOST_ONE_LEASE_HOLDER, INVARIANT_FENCING_TOKENS_INCREASE],
    seeds: 100,
  },
  {
    name: "leases: a restarted server copies the highest token before its guard period ends",
    tier: "leases",
    edits: [
      {
        file: `${QUORUM}/recovery.ts`,
        find: "else if (isOver || guarded.mayReclaim === true) this.#findFloor",
        replace: "else this.#findFloor",
      },
      {
        file: `${QUORUM}/recovery.ts`,
        find: "const tokens: number[] = [];",
        replace:
          "const tokens = this.#early.get(link.index + guard) ?? []; this.#early.set(link.index + guard, tokens);",
      },
      {
        file: `${QUORUM}/recovery.ts`,
        find: 'if (reply?.kind === "ready") tokens.push(reply.maxToken);',
        replace: 'if (reply?.kind === "ready" && tokens.length < enough) tokens.push(reply.maxToken);',
      },
      {
        file: `${QUORUM}/recovery.ts`,
        find: "#hasWarned = false;",
        replace: "#hasWarned = false;\n  readonly #early = new Map<string, number[]>();",
      },
    ],
    plan: "leases/fencing-token-in-flight-during-server-recovery.json",
    detectedBy: [INVARIANT_FENCING_TOKENS_INCREASE],
    seeds: 1_000,
  },
  {
    name: "leases: a late request from an earlier connection is executed",
    tier: "leases",
    edits: [
      {
        file: "src/lease/memory/server.ts",
        find: 'if (connection < session.connection) return { kind: "stale" };',
        replace: "",
      },
    ],
    plan: "leases/late-release-from-an-earlier-connection.json",
    detectedBy: [
      INVARIANT_AT_MOST_ONE_LEASE_HOLDER,
      INVARIANT_FENCING_TOKENS_INCREASE,
      INVARIANT_LEASE_HISTORY_IS_LINEARIZABLE,
    ],
    seeds: 320,
  },
  {
    name: "leases: after a majority loss, no server gets a floor",
    tier: "losses",
    edits: [{ file: `${QUORUM}/recovery.ts`, find: "lost += 1;", replace: "lost += 0;" }],
    detectedBy: [INVARIANT_FREE_LEASE_CAN_BE_ACQUIRED],
    seeds: 50,
  },
  {
    name: "leases: after a majority loss, empty servers skip their guard period",
    tier: "losses",
    edits: [
      {
        file: `${QUORUM}/recovery.ts`,
        find: "else if (isOver || guarded.mayReclaim === true) this.#findFloor",
        replace: "else if (isOver || this.#countLost() >= this.#core.majority) this.#findFloor",
      },
      {
        file: `${QUORUM}/recovery.ts`,
        find: "proposeToken(), ...tokens), false);",
        replace: "proposeToken(), ...tokens), true);",
      },
    ],
    detectedBy: [INVARIANT_AT_MOST_ONE_LEASE_HOLDER],
    seeds: 200,
  },
  {
    name: "leases: a vote that the holder was refused is reserved only as long as for a waiter",
    tier: "losses",
    edits: [
      {
        file: "src/lease/memory/votes.ts",
        find: "data.seenMs + reserveMs",
        replace: "data.seenMs + 250",
      },
    ],
    detectedBy: [INVARIANT_KEEPS_LEASES],
    seeds: 1_000,
  },
  {
    name: "leases: requests about names have no window",
    tier: "bursts",
    edits: [
      { file: "src/lease/limits.ts", find: "REQUEST_WINDOW = 32;", replace: "REQUEST_WINDOW = Infinity;" },
    ],
    detectedBy: [INVARIANT_KEEPS_LEASES, INVARIANT_SETTLES],
    seeds: 50,
  },
];
