import { spawn } from "node:child_process";
import { fstatSync } from "node:fs";
import { untilAborted } from "../kernel/time/clock.ts";
import { escapeText, formatJson, jsonDocument } from "./format-values.ts";
import { written } from "./standard-streams.ts";

/** A write for each line would cost a system call each, and one for all could exceed the maximum length of a string. */
const LINES_PER_WRITE = 500;

/** A command's output. Results go to standard output, and everything else to standard error. */
export class Output {
  readonly #closed = new AbortController();

  constructor() {
    // The command should stop. `StandardStreams` decides whether it has failed.
    process.stdout.on("error", () => this.#closed.abort());
  }

  /** Aborts when standard output takes no more: its reader is gone, or a write has failed. */
  get closed(): AbortSignal {
    return this.#closed.signal;
  }

  /**
   * Detects that the reader of the stdout pipe is gone even while nothing is written. Node.js cannot do that, but GNU `tail` can,
   * and then exits. With any other `tail`, the next write detects it.
   */
  detectClosedPipe(): void {
    if (!fstatSync(process.stdout.fd).isFIFO()) return;
    const tail = spawn("tail", [`--pid=${process.pid}`, "-f", "/dev/null"], {
      stdio: ["ignore", "inherit", "ignore"],
    });
    const end = (): void => void tail.kill();
    process.once("exit", end);
    tail.once("error", () => process.off("exit", end));
    tail.once("exit", (_code, signal) => {
      process.off("exit", end);
      if (signal === "SIGPIPE") this.#closed.abort();
    });
    tail.unref();
  }

  /** @param text must be safe for a terminal, or already escaped */
  line(text: string): void {
    this.write(`${text}\n`);
  }

  write(text: string): void {
    if (!this.#closed.signal.aborted) process.stdout.write(text);
  }

  /** Waits if stdout is behind. With this backpressure, new events wait in the watch's bounded queue. */
  async drained(signal: AbortSignal): Promise<void> {
    if (process.stdout.writableNeedDrain) await this.flushed(signal);
  }

  /** Waits until all results so far are written, or the signal aborts. */
  flushed(signal: AbortSignal): Promise<void> {
    return signal.aborted ? Promise.resolve() : untilAborted(signal, written(process.stdout));
  }

  /** Prints a value as one indented JSON document. */
  document(value: unknown): void {
    this.line(jsonDocument(value));
  }

  /** Prints a value as one line of JSON, for streams of values. */
  jsonLine(value: unknown): void {
    this.line(formatJson(value));
  }

  /** Prints rows in aligned columns. */
  table(headings: readonly string[], rows: readonly (readonly string[])[]): void {
    const lines = tableLines(headings, rows);
    for (let at = 0; at < lines.length; at += LINES_PER_WRITE)
      this.line(lines.slice(at, at + LINES_PER_WRITE).join("\n"));
  }

  /** Prints a message for the user on standard error. */
  notice(text: string): void {
    if (!this.#closed.signal.aborted) process.stderr.write(`${escapeText(text)}\n`);
  }
}

export function tableLines(
  headings: readonly string[],
  rows: readonly (readonly string[])[],
): readonly string[] {
  const all = [headings, ...rows];
  // The last column is not padded, or one long value in it would cost its length in every row.
  const widths = headings
    .slice(0, -1)
    .map((_, column) => all.reduce((most, row) => Math.max(most, widthOf(row[column] ?? "")), 0));
  const padded = (text: string, column: number): string =>
    column < widths.length ? text + " ".repeat((widths[column] ?? 0) - widthOf(text)) : text;
  return all.map((row) => row.map(padded).join("  ").trimEnd());
}

/** Counts code points. Only a text with surrogates has fewer than its length. */
function widthOf(text: string): number {
  return /[\ud800-\udfff]/.test(text) ? [...text].length : text.length;
}
