// Adds entries to the lists that are the states of objects in a folder, and says `saved <key> <entry>` of each that was
// acknowledged. Its words: the folder, its own name, the keys, how often it takes an object, and optionally a number of steps on the disk.
// With that number it runs one writer per step, named after the step and in a folder of that name, halts each before its step,
// and then ends as by `kill -9`. That leaves on the disk what one killed process per step would, at the cost of one process.
import { AsyncLocalStorage } from "node:async_hooks";
import fs from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import { fileObjects } from "../../src/features/objects/stores/file.ts";

const [folder = "", name = "", keys = "", turns = "1", points = "0"] = process.argv.slice(2);
const SAVES = 2;

interface Run {
  steps: number;
  /** From this step on, none is carried out, nor does it return. */
  readonly haltsAt: number;
  onHalted(): void;
}

const runs = new AsyncLocalStorage<Run>();
/** Never called. They keep halted steps reachable, so that the garbage collector closes no file. */
const halted: unknown[] = [];

function halt(run: Run): Promise<unknown> {
  run.onHalted();
  return new Promise((resume) => halted.push(resume));
}

function countSteps(methods: object): void {
  const table = methods as Record<string, (...words: unknown[]) => Promise<unknown>>;
  for (const step of ["open", "writeFile", "rename", "rm", "mkdir", "mkdtemp", "sync", "close"]) {
    const method = table[step];
    if (method === undefined) continue;
    table[step] = async function (this: unknown, ...words) {
      const run = runs.getStore();
      if (run === undefined) throw new Error(`${step} outside of a run`);
      run.steps += 1;
      if (run.steps >= run.haltsAt) await halt(run);
      const result = await method.apply(this, words);
      if (step === "open") countSteps(result as object);
      return result;
    };
  }
}

async function write(place: string, who: string): Promise<void> {
  const store = fileObjects(place);
  for (let turn = 0; turn < Number(turns); turn += 1) {
    const key = keys.split(",").at(turn % keys.split(",").length) ?? "";
    const id = { type: "list", key, shard: 0 };
    const claimed = await store.claim(id, undefined);
    if (claimed === "superseded") throw new Error("superseded without a token");
    const entries =
      claimed.record === undefined ? [] : Buffer.from(claimed.record.state).toString().split(",");
    for (let seq = 1; seq <= SAVES; seq += 1) {
      entries.push(`${who}/${turn}/${seq}`);
      const record = { version: 1, alarmMs: entries.length, state: Buffer.from(entries.join()) };
      if ((await store.save(id, claimed.turn, seq, record)) === "superseded") break;
      process.stdout.write(`saved ${key} ${entries.at(-1)}\n`);
    }
  }
}

/** Rejects if the writer ends before that step. What it says after it was halted, such as a timeout, is ignored. */
function writeUntil(haltsAt: number): Promise<void> {
  return new Promise((onHalted, reject) => {
    runs
      .run({ steps: 0, haltsAt, onHalted }, () => write(join(folder, `${haltsAt}`), `${haltsAt}`))
      .then(() => reject(new Error(`ended before step ${haltsAt}`)), reject);
  });
}

countSteps(fs);
syncBuiltinESMExports();

if (points === "0") {
  const run = { steps: 0, haltsAt: Number.POSITIVE_INFINITY, onHalted() {} };
  await runs.run(run, () => write(folder, name));
  process.stdout.write(`ended after ${run.steps} steps\n`);
} else {
  await Promise.all(Array.from({ length: Number(points) }, (_, index) => writeUntil(index + 1)));
  process.stdout.write("halted\n", () => process.kill(process.pid, "SIGKILL"));
}
