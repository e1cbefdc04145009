// One of the processes of a contest. It holds a Rollcall node and a plain client, of which one rests while the other is measured.
import { connect, type NatsConnection } from "nats";
import { type ClusterNode, startNode } from "../src/index.ts";
import { benchmarkNamed, contestantsOf } from "./benchmarks.ts";
import type { Findings, Part } from "./contest.ts";
import { leasesOn, patientLogger } from "./leases.ts";
import { type Cost, measureCost } from "./measuring/cost.ts";
import { countingBus, type SentBytes } from "./measuring/counting-bus.ts";
import type { Command, Done, Report, Request, Setup } from "./runner/protocol.ts";

const sent: SentBytes = { toAll: 0, toOne: 0 };
const parts = new Map<string, Part>();
const kept: AsyncDisposable[] = [];
let endMeasuring: (() => Cost) | undefined;
let setup: Setup | undefined;
let node: ClusterNode | undefined;
let connection: NatsConnection | undefined;

process.on("message", (message) => void take(message as Request));

// Whoever started this is gone, without having been able to tidy up.
process.once("disconnect", () => {
  for (const pid of setup?.serverPids ?? []) endServer(pid);
  process.exit(1);
});

async function take(request: Request): Promise<void> {
  const id = request.kind === "setup" ? undefined : request.id;
  try {
    if (request.kind === "setup") {
      await start(request);
      report({ kind: "ready" });
    } else {
      const beganMs = nowMs();
      const done = await carryOut(request);
      const isLast = request.kind === "stop";
      report({ kind: "done", id: request.id, done: { beganMs, ...done } }, () => {
        if (isLast) process.exit(0);
      });
    }
  } catch (error) {
    report({
      kind: "failed",
      id,
      text: error instanceof Error ? (error.stack ?? error.message) : String(error),
    });
  }
}

async function start(given: Setup): Promise<void> {
  setup = given;
  const name = `bench-${given.index}`;
  const hasLeases = given.redisUrls.length > 0 && benchmarkNamed(given.benchmark).servers?.leases !== false;
  connection = await connect({ servers: given.url, name, noAsyncTraces: true });
  node = await startNode({
    cluster: `bench-${given.benchmark}`,
    name,
    bus: countingBus(given.url, sent),
    ...(hasLeases && {
      leases: leasesOn(given.redisUrls, given.benchmark),
      logger: patientLogger,
    }),
  });
}

async function carryOut(command: Command): Promise<Omit<Done, "beganMs">> {
  let findings: Findings = {};
  let cost: Cost | undefined;
  switch (command.kind) {
    case "open":
      await open(command.contestant);
      break;
    case "step":
      findings = await step(command);
      break;
    case "tally":
      cost = endMeasuring?.();
      break;
    case "end":
      await end();
      break;
    case "stop":
      break;
  }
  return { endedMs: nowMs(), sent: { ...sent }, findings, cost };
}

function keep<T extends AsyncDisposable>(resource: T): T {
  kept.push(resource);
  return resource;
}

async function end(): Promise<void> {
  parts.clear();
  await Promise.all(kept.splice(0).map((resource) => resource[Symbol.asyncDispose]()));
  await node?.stop();
  await connection?.close();
}

async function open(name: string): Promise<void> {
  if (setup === undefined || node === undefined || connection === undefined) throw new Error("not set up");
  const contestants = contestantsOf(benchmarkNamed(setup.benchmark));
  const contestant = contestants.find((each) => each.name === name);
  if (contestant === undefined) throw new Error(`no contestant is called ${name}`);
  const { index, url, redisUrls, serverPids, postgresUrl, quick } = setup;
  parts.set(
    name,
    await contestant.open({ index, node, connection, url, redisUrls, serverPids, postgresUrl, quick, keep }),
  );
}

async function step({ contestant, step, round }: Extract<Command, { kind: "step" }>): Promise<Findings> {
  const part = parts.get(contestant);
  if (part === undefined) throw new Error(`${contestant} was not opened`);
  const findings = (await part[step](round)) ?? {};
  if (step !== "prepare") return findings;
  // The garbage of one contestant must not be collected in the time of the other. Only the young: to collect all while nothing is
  // under way also throws optimised code away, and each round would measure the compiler.
  globalThis.gc?.({ type: "minor" });
  sent.toAll = 0;
  sent.toOne = 0;
  endMeasuring = measureCost(setup?.countsAllocations === true);
  return findings;
}

/** Since the machine started: unlike `performance.now()`, the same in every process of it. */
function nowMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

function report(message: Report, sent: () => void = () => {}): void {
  process.send?.(message, sent);
}

function endServer(pid: number): void {
  try {
    process.kill(pid);
  } catch {
    // It is gone already.
  }
}
