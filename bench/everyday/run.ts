// `npm run bench:everyday`: everyday operations beside hand-written code. See docs/internals/benchmarks.md.
import { execFile } from "node:child_process";
import { mkdtempSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs, promisify } from "node:util";
import { TEST_PATH } from "../../scripts/test-needs.ts";
import { NatsServer } from "../../test/support/servers/nats-server.ts";
import { PostgresServer } from "../../test/support/servers/postgres-server.ts";
import { machineFacts } from "../results/machine-facts.ts";
import { grouped, writeRatio, written } from "../results/report.ts";
import { type Build, buildWorkers } from "../runner/build.ts";
import { RedisServers } from "../runner/servers.ts";
import type { Measured } from "./measure.ts";
import type { Suite } from "./suite.ts";
import { SUITES } from "./suites.ts";
import type { Job, Result } from "./worker.ts";

const USAGE = `npm run bench:everyday -- [options]

  --only SUITE[/TEXT]  one suite, or its rows that contain the text; may be given again: ${SUITES.map(({ name }) => name).join(", ")}
  --quick              each operation once, at one tiny size: to see that it runs, not for figures
  --json-file FILE     writes JSON to a file besides
  --profile FOLDER     writes a CPU profile of each suite and size`;

const DIST = fileURLToPath(new URL("../../dist", import.meta.url));
const QUICK_SIZE = 20;
const REDIS_SERVERS = 3;
/** A collection on another thread would go on into the other side's round. */
const NODE_OPTIONS = ["--single-threaded-gc", "--max-old-space-size=4096"];

type Options = ReturnType<typeof readOptions>;

process.env["PATH"] = TEST_PATH;
const interruption = new AbortController();
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => interruption.abort());

try {
  const options = readOptions();
  if (options.help) console.log(USAGE);
  else await run(options);
} catch (error) {
  process.exitCode = 1;
  console.error(error instanceof Error ? error.message : error);
}

function readOptions() {
  const { values } = parseArgs({
    options: {
      help: { type: "boolean", short: "h" },
      only: { type: "string", multiple: true, default: SUITES.map(({ name }) => name) },
      quick: { type: "boolean", default: false },
      "json-file": { type: "string" },
      profile: { type: "string" },
    },
  });
  const unknown = values.only.find((only) => SUITES.every((suite) => filtersOf(suite, [only]).length === 0));
  if (unknown !== undefined) throw new Error(`--only ${unknown} names no suite.\n\n${USAGE}`);
  return values;
}

function filtersOf({ name }: Suite, only: readonly string[]): readonly string[] {
  return only.filter((each) => `${each}/`.startsWith(`${name}/`)).map((each) => each.slice(name.length + 1));
}

function needsLeaseServers(suites: readonly Suite[]): boolean {
  return suites.some((suite) => suite.needsLeaseServers);
}

async function run(options: Options): Promise<void> {
  const suites = SUITES.filter((suite) => filtersOf(suite, options.only).length > 0);
  const machine = machineFacts();
  using build = buildWorkers();
  await using redis = await RedisServers.start(needsLeaseServers(suites) ? REDIS_SERVERS : 0);
  console.log(
    `Processor time in µs, Rollcall / baseline = ratio (its range). Rollcall ${machine.rollcall}, ${machine.cores} cores (${machine.processor}), Node.js ${machine.node}.`,
  );
  const results: Result[] = [];
  // A quick run has one process, because most of the time of each would go into loading the library.
  for (const batch of options.quick ? [suites] : suites.map((suite) => [suite])) {
    const beganMs = performance.now();
    const names = batch.map(({ name }) => name).join(", ");
    try {
      for (const size of options.quick ? [QUICK_SIZE] : batch.flatMap(({ sizes }) => sizes))
        results.push(...(await runWorker(batch, size, options, build, redis)));
      for (const suite of batch) console.log(`\n${writeTable(suite, results)}`);
      console.error(`${names}: ${Math.round((performance.now() - beganMs) / 1_000)} s`);
    } catch (error) {
      interruption.signal.throwIfAborted();
      process.exitCode = 1;
      console.error(`${names} failed:`, error instanceof Error ? error.message : error);
    }
  }
  if (options["json-file"] !== undefined)
    writeFileSync(options["json-file"], `${JSON.stringify({ machine, results }, undefined, 2)}\n`);
}

async function runWorker(
  suites: readonly Suite[],
  size: number,
  { only, profile, quick }: Options,
  build: Build,
  redis: RedisServers,
): Promise<readonly Result[]> {
  await using nats = await NatsServer.start();
  await using postgres = needsLeaseServers(suites) ? await PostgresServer.start() : undefined;
  const folder = mkdtempSync(join(build.folder, "files-"));
  const job: Job = {
    around: { natsUrl: nats.url, redisUrls: redis.urls, postgresUrl: postgres?.url, folder, dist: DIST },
    tasks: suites.map((suite) => ({ suite: suite.name, size, filters: filtersOf(suite, only) })),
    isQuick: quick,
  };
  const profiling =
    profile === undefined
      ? []
      : [
          "--cpu-prof",
          `--cpu-prof-dir=${resolve(profile)}`,
          `--cpu-prof-name=${suites[0]?.name}-${size}.cpuprofile`,
        ];
  const words = [...NODE_OPTIONS, ...profiling, build.everydayWorker, JSON.stringify(job)];
  const { stdout, stderr } = await promisify(execFile)(process.execPath, words, {
    signal: interruption.signal,
  });
  process.stderr.write(stderr);
  return JSON.parse(stdout);
}

function writeTable({ name, unit }: Suite, results: readonly Result[]): string {
  const sized = results.filter(({ suite }) => suite === name);
  const lines = (sized[0]?.rows ?? []).map((first, index) => {
    const rows = sized.flatMap((each) => each.rows[index] ?? []);
    const growth = writeRatio((rows.at(-1) ?? first).ours / first.ours);
    return [first.name, first.beside, ...rows.map(writeCell), growth];
  });
  const headings = [name, "baseline", ...sized.map(({ size }) => `${grouped(size)} ${unit}`), "growth"];
  const rule = headings.map((_, column) => (column < 2 ? "---" : "--:"));
  return [headings, rule, ...lines].map((cells) => `| ${cells.join(" | ")} |`).join("\n");
}

function writeCell({ ours, baseline, ratio }: Measured): string {
  const range = `${writeRatio(ratio.min)}–${writeRatio(ratio.max)}`;
  return `${written(ours)} / ${written(baseline)} = ${writeRatio(ratio.median)} (${range})`;
}
