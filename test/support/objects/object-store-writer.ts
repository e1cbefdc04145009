// Appends entries to objects in a file store, and prints `saved <key> <entry>` for each acknowledged save. Arguments:
// the folder, the writer's name, the keys, the number of claims, and optionally a number of crash points. With crash
// points, it runs one writer per file system operation, in a folder named after the operation's number. It halts each
// writer before its operation, then kills itself with SIGKILL. One process thus leaves the same files as one crash per
// operation would.
import { AsyncLocalStorage } from "node:async_hooks";
import fs from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import { fileObjects } from "../../../src/features/objects/stores/file.ts";

const [folder = "", name = "", keys = "", turns = "1", points = "0"] = process.argv.slice(2);
const SAVES = 2;

interface Run {
  steps: number;
  /** The number of the file system operation at which the writer hangs for ever. */
  readonly haltsAt: number;
  onHalted(): void;
}

const runs = new AsyncLocalStorage<Run>();
/**
 * These callbacks are never called. They keep halted writers reachable, so that the garbage collector does not close
 * their files.
 */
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

/**
 * Runs a writer until it halts at this operation, and rejects if it finishes earlier. Later errors, such as a timeout,
 * are ignored.
 */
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
