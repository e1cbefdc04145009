import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { MUTANTS } from "./all.ts";
import { mutate } from "./bundle.ts";
import { type DetectionResult, detectMutant } from "./detect.ts";
import type { Mutant } from "./mutant.ts";
import { baselineErrorsOf, errorsOf, summaryOf, toRow } from "./report.ts";
import { SURVIVORS } from "./survivors.ts";

// Plants each bug in turn, and fails unless an expected invariant detects it within its seed limit. The seed that
// detected it last time (`found-at.json`) is tried first.
// `--note`: updates `found-at.json`.
// `--measure 1000`: runs that many seeds per bug, and prints how many detect it.
// `--survivors`: runs the bugs that the simulator does not detect yet.
// `--only text`: runs only the bugs whose name contains the text.
const { values } = parseArgs({
  options: {
    measure: { type: "string" },
    only: { type: "string" },
    note: { type: "boolean", default: false },
    survivors: { type: "boolean", default: false },
    parallel: { type: "string", default: "2" },
  },
});
const seedsToMeasure = values.measure === undefined ? undefined : parseCount("measure", values.measure);
const parallel = parseCount("parallel", values.parallel);
const selected = (values.survivors ? SURVIVORS : MUTANTS).filter(
  ({ name }) => values.only === undefined || name.includes(values.only),
);
// Without this check, a filter that matches no mutant would look like a successful run.
if (selected.length === 0) exitWithUsageError(`no mutant has ${JSON.stringify(values.only)} in its name`);
// A patch that no longer applies throws here, and not an hour into the run.
for (const mutant of [...MUTANTS, ...SURVIVORS]) await mutate(mutant);
const FOUND_AT_FILE = new URL("found-at.json", import.meta.url);
const foundAt = JSON.parse(await readFile(FOUND_AT_FILE, "utf8")) as Record<string, number>;
const folder = await mkdtemp(join(tmpdir(), "rollcall-mutants-"));

function parseCount(option: string, text: string): number {
  if (/^[1-9]\d{0,6}$/.test(text)) return Number(text);
  return exitWithUsageError(`--${option} is ${JSON.stringify(text)}: a whole number from 1 is right`);
}

function exitWithUsageError(message: string): never {
  console.error(message);
  process.exit(2);
}

async function runWorker(queue: Mutant[], findings: Map<Mutant, DetectionResult>): Promise<void> {
  for (let mutant = queue.shift(); mutant !== undefined; mutant = queue.shift()) {
    const finding = await detectMutant(
      mutant,
      folder,
      seedsToMeasure === undefined
        ? { seeds: mutant.seeds, untilFound: true, firstSeed: foundAt[mutant.name] }
        : { seeds: seedsToMeasure, untilFound: false },
    );
    findings.set(mutant, finding);
    console.log(toRow(finding));
  }
}

/** Saves the seed that detected each mutant, and drops the entries of mutants that no longer exist. */
async function saveDetectingSeeds(findings: readonly DetectionResult[]): Promise<void> {
  for (const { mutant, found } of findings) if (found !== undefined) foundAt[mutant.name] = found.seed;
  const kept = MUTANTS.flatMap(({ name }) => {
    const seed = foundAt[name];
    return seed === undefined ? [] : [[name, seed] as const];
  });
  await writeFile(FOUND_AT_FILE, `${JSON.stringify(Object.fromEntries(kept), undefined, 2)}\n`);
}

try {
  console.log(
    "| mutant | found by | at seed | allowed | seeds that find it |\n| --- | --- | ---: | ---: | --- |",
  );
  const queue = [...selected];
  const findings = new Map<Mutant, DetectionResult>();
  await Promise.all(Array.from({ length: parallel }, () => runWorker(queue, findings)));
  const errors = [...findings.values()].flatMap((finding) =>
    seedsToMeasure === undefined
      ? errorsOf(finding)
      : baselineErrorsOf(finding.baselineFailures, finding.mutant),
  );
  for (const line of new Set(errors)) console.error(line);
  console.log(`\n${summaryOf([...findings.values()], values.survivors ? 0 : SURVIVORS.length)}`);
  if (errors.length > 0) process.exitCode = 1;
  if (values.note) await saveDetectingSeeds([...findings.values()]);
} finally {
  await rm(folder, { recursive: true });
}
