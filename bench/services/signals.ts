import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import type { Findings, Part, Place } from "../contest.ts";
import type { Client } from "./system.ts";
import type { SystemKind } from "./systems.ts";

const PROGRAM = fileURLToPath(new URL("victim.js", import.meta.url));

export const READERS = 16;
/** Long enough that the victim has reads under way when the signal comes. */
export const READ_MS = 5;
export const LONGEST_READ = "longest read, ms";

/** How long new reads begin after the victim has exited. */
const AFTER_EXIT_MS = { full: 1_000, quick: 10 } as const;

/** The caller's part. Each round starts a further instance, which gets the signal when it has answered `items` reads. */
export function signalling(place: Place, kind: SystemKind, client: Client, signal: NodeJS.Signals): Part {
  let victim: ChildProcess | undefined;
  return {
    async prepare() {
      const child = fork(PROGRAM, [kind, place.url, place.node.cluster, String(READ_MS)], { execArgv: [] });
      victim = child;
      await Promise.race([once(child, "message"), once(child, "exit")]);
      if (!child.connected) throw new Error("the victim ended before it served");
    },
    send({ items }) {
      if (victim === undefined) throw new Error("the round was not prepared");
      return readAround(client, victim, signal, items, place.quick);
    },
    async arrived() {},
    async clear() {},
  };
}

/** Counts the reads that end after the signal. The figure is how many of them fail. */
async function readAround(
  client: Client,
  victim: ChildProcess,
  signal: NodeJS.Signals,
  answersBefore: number,
  quick: boolean,
): Promise<Findings> {
  let answers = 0;
  let failed = 0;
  let longestMs = 0;
  let endMs = Number.POSITIVE_INFINITY;
  victim.once("exit", () => {
    endMs = performance.now() + AFTER_EXIT_MS[quick ? "quick" : "full"];
  });
  const reader = async (): Promise<void> => {
    while (performance.now() < endMs) {
      const beganMs = performance.now();
      const answer = await client.read().catch(() => undefined);
      if (victim.killed) {
        if (answer === undefined) failed += 1;
        longestMs = Math.max(longestMs, performance.now() - beganMs);
      } else if (answer?.pid === victim.pid) {
        answers += 1;
        if (answers === answersBefore) victim.kill(signal);
      }
    }
  };
  await Promise.all(Array.from({ length: READERS }, reader));
  if (!victim.killed) throw new Error("the victim ended before it got the signal");
  if (signal === "SIGTERM" && victim.exitCode !== 0) throw new Error("the victim did not stop gracefully");
  return { figure: failed, extras: { [LONGEST_READ]: longestMs } };
}
