import type { LeaseInput } from "../../../../src/lease/quorum/types.ts";
import {
  type AcquireResult,
  type Guarded,
  type LeaseRequest,
  makeSessionId,
  type Vote,
} from "../../../../src/lease/requests.ts";
import type { ScriptedQuorum } from "./scripted-quorum.ts";

export const SERVERS = [0, 1, 2];
export const RIVAL: Vote = {
  session: makeSessionId("rival", 1),
  claim: 1,
  token: 9,
  value: new Uint8Array(),
};
export const OTHER_RIVAL: Vote = { ...RIVAL, session: makeSessionId("other", 1) };
export const FAILED = { kind: "failed", message: "busy" } as const;
/** Longer than any backoff, and shorter than any polling interval. */
export const SOON_MS = 100;

export function acquire(options: Partial<Extract<LeaseInput, { kind: "acquire" }>> = {}): LeaseInput {
  const defaults = { command: 1, name: "x", value: new Uint8Array(), wait: false, timeoutMs: 60_000 };
  return { kind: "acquire", ...defaults, ...options };
}

export function lookup(timeoutMs = 60_000, command = 1): LeaseInput {
  return { kind: "lookup", command, name: "x", timeoutMs };
}

export function held(vote: Vote, ticket?: number): AcquireResult {
  return { kind: "held", vote, leftMs: 9_000, ticket, ahead: 0 };
}

export function guarded(fields: Partial<Guarded> = {}): Guarded {
  return {
    kind: "guarded",
    guard: "g",
    waitMs: 0,
    needsFloor: true,
    empty: true,
    upMs: 0,
    ageMs: 0,
    ...fields,
  };
}

/** Answers a server's oldest `read`. Without a vote, the name is free there. */
export function read(script: ScriptedQuorum, server: number, vote?: Vote): void {
  script.reply(server, "read", {
    kind: "read",
    items: [vote ? { kind: "vote", vote, leftMs: 1 } : { kind: "none" }],
  });
}

/** Counts the unanswered requests of one kind to each of three servers. */
export function unanswered(script: ScriptedQuorum, kind: LeaseRequest["kind"]): readonly number[] {
  return SERVERS.map((server) => script.open(server, kind).length);
}

export function refusals(script: ScriptedQuorum) {
  return script.effectsOf("refused").map(({ refusal }) => refusal);
}

export function quorum({ machine, nowMs }: ScriptedQuorum) {
  return machine.quorum({ monotonicMs: nowMs, wallMs: nowMs });
}
