// Takes and releases strict names, and prints how many bytes for each name have moved to the old generation of the heap.
import { GCProfiler, type HeapSpaceStatistics } from "node:v8";
import type { LeaseEffect, LeaseInput } from "../../../../src/lease/quorum/types.ts";
import type { LeaseReply, LeaseRequest } from "../../../../src/lease/requests.ts";
import { collectGarbage } from "../../../support/memory/heap.ts";
import { ScriptedQuorum } from "./scripted-quorum.ts";
import { acquire } from "./scripted-replies.ts";

const IN_FLIGHT = 64;
const ROUNDS = 600;

const { machine, nowMs } = new ScriptedQuorum();
const step = (input: LeaseInput) => machine.step(input, { monotonicMs: nowMs, wallMs: nowMs });
let command = 0;
let grants: Extract<LeaseEffect, { kind: "granted" }>[] = [];
const round = () => {
  const releases = grants.map(
    (grant): LeaseInput => ({ kind: "releaseAll", command: ++command, claims: [grant] }),
  );
  const acquires = Array.from({ length: IN_FLIGHT }, () =>
    acquire({ command: ++command, name: `${command}` }),
  );
  const sent = step({ kind: "together", inputs: [...releases, ...acquires] });
  grants = sent
    .filter((effect) => effect.kind === "send")
    .flatMap(({ id, request, server }) => step({ kind: "reply", server, id, reply: replyTo(request) }))
    .filter((effect) => effect.kind === "granted");
};
round();
// The tables of a node that has run for a while are in the old generation.
collectGarbage();
collectGarbage();

const profiler = new GCProfiler();
profiler.start();
for (let count = 0; count < ROUNDS; count += 1) round();
const minor = profiler.stop().statistics.filter(({ gcType }) => gcType === "Scavenge");

const promoted = minor.reduce(
  (sum, { afterGC, beforeGC }) => sum + oldBytes(afterGC) - oldBytes(beforeGC),
  0,
);
console.log(
  JSON.stringify({
    areAllGranted: grants.length === IN_FLIGHT,
    collections: minor.length,
    bytesPerName: promoted / (ROUNDS * IN_FLIGHT),
  }),
);

function replyTo(request: LeaseRequest): LeaseReply {
  if (request.kind === "acquire")
    return {
      kind: "acquired",
      items: request.items.map(({ proposal }) => ({ kind: "granted", token: proposal })),
    };
  if (request.kind !== "release") throw new Error(`Unexpected request: ${request.kind}`);
  return { kind: "released", items: request.items.map(() => ({ next: undefined })) };
}

function oldBytes({ heapSpaceStatistics }: { heapSpaceStatistics: HeapSpaceStatistics[] }): number {
  return heapSpaceStatistics.find(({ spaceName }) => spaceName === "old_space")?.spaceUsedSize ?? Number.NaN;
}
