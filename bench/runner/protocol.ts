import type { Findings, ItemBytes, Round } from "../contest.ts";
import type { Cost } from "../measuring/cost.ts";

/** Begins a contest. */
export interface Setup {
  readonly kind: "setup";
  readonly index: number;
  readonly url: string;
  readonly redisUrls: readonly string[];
  readonly postgresUrl?: string | undefined;
  /** A worker that is left alone ends the servers, for then nobody else can. */
  readonly serverPids: readonly number[];
  readonly benchmark: string;
  readonly quick: boolean;
  readonly countsAllocations: boolean;
}

/** A method of a part. */
export type Step = "prepare" | "arrived" | "send" | "clear";

export type Command =
  | { readonly kind: "open"; readonly contestant: string }
  | { readonly kind: "step"; readonly contestant: string; readonly step: Step; readonly round: Round }
  | { readonly kind: "tally" }
  /** Of the contest. Another may follow. */
  | { readonly kind: "end" }
  /** Of the process. */
  | { readonly kind: "stop" };

export type Request = Setup | (Command & { readonly id: number });

export type Report =
  | { readonly kind: "ready" }
  | { readonly kind: "done"; readonly id: number; readonly done: Done }
  | { readonly kind: "failed"; readonly id: number | undefined; readonly text: string };

export interface Done {
  /** Milliseconds on a clock that all processes of a machine share. */
  readonly beganMs: number;
  readonly endedMs: number;
  /** What this process's node has sent since it last prepared a round. Bytes, not per item. */
  readonly sent: ItemBytes;
  readonly findings: Findings;
  /** For a tally: what this process has used since it prepared the round. */
  readonly cost?: Cost | undefined;
}
