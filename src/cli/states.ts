import { addAbortSignal } from "node:stream";
import { EMPTY_INPUT, isEmptyImport, keyOfInput, textOfKey } from "../api/inside.ts";
import type { Key, States, WaitingOptions } from "../index.ts";
import { quote } from "../kernel/errors/quote.ts";
import { monotonicNow } from "../kernel/time/clock.ts";
import { realClock } from "../kernel/time/real-clock.ts";
import { CommandError, EXIT } from "./exit-codes.ts";
import { escapeText } from "./format-values.ts";
import { indentJson } from "./indent-json.ts";
import type { Output } from "./output.ts";
import { type CommonFlags, runInCluster } from "./run-in-cluster.ts";

const PAGE_KEYS = 1_000;
const PROGRESS_MS = 1_000;
/** An import refuses this line. Unlike the marks of an export, it passes through jq, and needs no state before it. */
const UNFINISHED_LINE = '{"unfinished":"The export failed, so states are missing."}\n';

export interface StatesFlags extends CommonFlags {
  readonly timeoutMs?: number;
  readonly prefix?: string;
  readonly limit?: number;
  readonly after?: string;
  readonly overwrite?: boolean;
  readonly anyType?: boolean;
  readonly inputBytes?: number;
}

interface Job {
  readonly states: States;
  readonly type: string;
  readonly key: Key;
  readonly flags: StatesFlags;
  readonly output: Output;
  readonly waiting: WaitingOptions & { readonly signal: AbortSignal };
}

const ACTIONS = { list, show, delete: remove, export: exportAll, import: importAll };

export type StatesAction = keyof typeof ACTIONS;

/** @returns the exit code */
export async function runStates(
  action: StatesAction,
  type: string,
  key: string,
  flags: StatesFlags,
): Promise<number> {
  if (action === "import" && process.stdin.isTTY)
    throw new CommandError(EXIT.usage, "The states are missing. Pass them on standard input: < states.jsonl");
  const running = runInCluster(flags, { mustFinish: action === "export" }, ({ node, output, signal }) => {
    const waiting = { signal, timeoutMs: flags.timeoutMs };
    return ACTIONS[action]({
      states: node.states(type),
      type,
      key: keyOfInput(key),
      flags,
      output,
      waiting,
    });
  });
  let code: number = EXIT.failed;
  try {
    code = await running;
    return code;
  } finally {
    // A pipeline hides the exit code, and without a line the output would pass for the export of a type without states.
    if (action === "export" && code !== EXIT.ok && !process.stdout.isTTY)
      process.stdout.write(UNFINISHED_LINE);
  }
}

async function list({ flags, output, states, waiting }: Job): Promise<number> {
  let { after, limit: room = Number.POSITIVE_INFINITY } = flags;
  let code: number = EXIT.ok;
  do {
    const page = await states.list({
      ...waiting,
      prefix: flags.prefix,
      after,
      limit: Math.min(room, PAGE_KEYS),
    });
    const lines = page.keys.map((key) => `${formatKey(key, flags.json === true)}\n`);
    output.write(lines.join(""));
    await output.drained(waiting.signal);
    for (const reason of page.unreadable ?? []) output.notice(reason);
    if (page.unreadable !== undefined) code = EXIT.failed;
    room -= page.keys.length;
    after = page.next;
  } while (after !== undefined && room > 0);
  if (after !== undefined) output.notice(`There may be more keys. Continue with --after ${after}`);
  return code;
}

/** Returns a key in a form that `show` and `delete` accept. */
function formatKey(key: Key, asJson: boolean): string {
  const text = textOfKey(key);
  return asJson || escapeText(text) !== text ? escapeText(JSON.stringify(key)) : text;
}

async function show(job: Job): Promise<number> {
  const { value: line } = await job.states.export({ ...job.waiting, key: job.key }).next();
  if (line === undefined) throw noState(job);
  for (const piece of indentJson(line)) await print(piece, job);
  return EXIT.ok;
}

async function print(text: string, { output, waiting }: Job): Promise<void> {
  output.write(text);
  await output.drained(waiting.signal);
  waiting.signal.throwIfAborted();
}

async function remove(job: Job): Promise<number> {
  if (!(await job.states.delete(job.key, job.waiting))) throw noState(job);
  return EXIT.ok;
}

function noState({ key, type }: Job): CommandError {
  return new CommandError(EXIT.noTarget, `The object ${type}(${quote(key)}) has no state.`);
}

async function exportAll(job: Job): Promise<number> {
  const { flags, output, states, waiting } = job;
  const isProgressDue = progressTimer();
  const report = async (text: string): Promise<void> => {
    // A state is exported when it is written.
    await output.flushed(waiting.signal);
    waiting.signal.throwIfAborted();
    output.notice(text);
  };
  let count = 0;
  for await (const line of states.export({ ...waiting, prefix: flags.prefix })) {
    await print(line, job);
    count += 1;
    if (isProgressDue()) await report(`Exported ${statesText(count)} so far.`);
  }
  await report(`Exported ${statesText(count)}.`);
  return EXIT.ok;
}

async function importAll({ flags, output, states, waiting }: Job): Promise<number> {
  const isProgressDue = progressTimer();
  let isSaving = false;
  const importing = states.import(addAbortSignal(waiting.signal, process.stdin), {
    ...waiting,
    overwrite: flags.overwrite,
    anyType: flags.anyType,
    inputBytes: flags.inputBytes,
    onProgress: (done, total) => {
      isSaving = total !== undefined;
      if (!isProgressDue()) return;
      output.notice(
        total === undefined
          ? `Checked ${statesText(done)} so far.`
          : `Done with ${done} of ${statesText(total)}.`,
      );
    },
  });
  const result = await importing.catch((error: unknown) => {
    if (isSaving && waiting.signal.aborted)
      output.notice("The import was interrupted and is partly applied. It is safe to repeat.");
    throw error;
  });
  const { imported, skipped, unchanged } = result;
  if (flags.json === true) output.document(result);
  if (isEmptyImport(result)) output.notice(EMPTY_INPUT);
  output.notice(
    `Imported ${statesText(imported)}.${unchanged > 0 ? ` Already the same: ${unchanged}.` : ""}`,
  );
  if (skipped === 0) return EXIT.ok;
  output.notice(
    `Skipped ${statesText(skipped)}: the object already has a different one. Use --overwrite to replace it.`,
  );
  return EXIT.failed;
}

function statesText(count: number): string {
  return count === 1 ? "1 state" : `${count} states`;
}

/** Returns a function that is true at most once per `PROGRESS_MS`. */
function progressTimer(): () => boolean {
  let shownAtMs = monotonicNow(realClock);
  return () => {
    const nowMs = monotonicNow(realClock);
    if (nowMs - shownAtMs < PROGRESS_MS) return false;
    shownAtMs = nowMs;
    return true;
  };
}
