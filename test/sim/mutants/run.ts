import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { MUTANTS } from "./all.ts";
import { type Finding, hunt } from "./hunt.ts";
import type { Mutant } from "./mutant.ts";
import { failuresOf, summaryOf, toRow, unsoundOf } from "./report.ts";
import { SURVIVORS } from "./survivors.ts";

// Plants every mutant, and fails unless each is found, by an invariant that was named for it, within its seeds.
// Begins with the seed that found it last (`found-at.json`); `--note` writes down those that find them now.
// `--measure 1000`: tries so many seeds with each in place of that, and prints how many find it.
// `--survivors`: those that were not found when this was written. `--only text`: those with this in their names.
const { values } = parseArgs({
  options: {
    measure: { type: "string" },
    only: { type: "string" },
    note: { type: "boolean", default: false },
    survivors: { type: "boolean", default: false },
    parallel: { type: "string", default: "2" },
  },
});
const measured = values.measure === undefined ? undefined : countOf("measure", values.measure);
const parallel = countOf("parallel", values.parallel);
const chosen = (values.survivors ? SURVIVORS : MUTANTS).filter(
  ({ name }) => values.only === undefined || name.includes(values.only),
);
// Else a name that has changed would pass for a mutant that was found.
if (chosen.length === 0) misused(`no mutant has ${JSON.stringify(values.only)} in its name`);
const NOTED = new URL("found-at.json", import.meta.url);
const noted = JSON.parse(await readFile(NOTED, "utf8")) as Record<string, number>;
const folder = await mkdtemp(join(tmpdir(), "rollcall-mutants-"));

function countOf(option: string, given: string): number {
  if (/^[1-9]\d{0,6}$/.test(given)) return Number(given);
  return misused(`--${option} is ${JSON.stringify(given)}: a whole number from 1 is right`);
}

function misused(message: string): never {
  console.error(message);
  process.exit(2);
}

async function work(queue: Mutant[], findings: Map<Mutant, Finding>): Promise<void> {
  for (let mutant = queue.shift(); mutant !== undefined; mutant = queue.shift()) {
    const finding = await hunt(
      mutant,
      folder,
      measured === undefined
        ? { seeds: mutant.seeds, untilFound: true, early: noted[mutant.name] }
        : { seeds: measured, untilFound: false },
    );
    findings.set(mutant, finding);
    console.log(toRow(finding));
  }
}

/** Of mutants that are gone, nothing is kept. */
async function note(findings: readonly Finding[]): Promise<void> {
  for (const { mutant, found } of findings) if (found !== undefined) noted[mutant.name] = found.seed;
  const kept = MUTANTS.flatMap(({ name }) => {
    const seed = noted[name];
    return seed === undefined ? [] : [[name, seed] as const];
  });
  await writeFile(NOTED, `${JSON.stringify(Object.fromEntries(kept), undefined, 2)}\n`);
}

try {
  console.log(
    "| mutant | found by | at seed | allowed | seeds that find it |\n| --- | --- | ---: | ---: | --- |",
  );
  const queue = [...chosen];
  const findings = new Map<Mutant, Finding>();
  await Promise.all(Array.from({ length: parallel }, () => work(queue, findings)));
  const wrong = [...findings.values()].flatMap((finding) =>
    measured === undefined ? failuresOf(finding) : unsoundOf(finding.unsound, finding.mutant),
  );
  for (const line of new Set(wrong)) console.error(line);
  console.log(`\n${summaryOf([...findings.values()], values.survivors ? 0 : SURVIVORS.length)}`);
  if (wrong.length > 0) process.exitCode = 1;
  if (values.note) await note([...findings.values()]);
} finally {
  await rm(folder, { recursive: true });
}
