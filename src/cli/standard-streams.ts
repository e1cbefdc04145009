import { writeSync } from "node:fs";
import { Socket } from "node:net";
import type { Writable } from "node:stream";
import { waitAtMost } from "../kernel/time/clock.ts";
import { realClock } from "../kernel/time/real-clock.ts";
import { EXIT } from "./exit-codes.ts";
import { Interrupts } from "./interrupts.ts";

/** How long a command that a signal has ended still waits for the readers of its output. */
const INTERRUPTED_WAIT_MS = 2_000;

/** Makes the exit code say whether the output was written, whichever code wrote it: a command, the help or the logger. */
export class StandardStreams {
  #hasFailed = false;

  constructor() {
    for (const stream of [process.stdout, process.stderr]) {
      if (!((stream as Writable) instanceof Socket)) completeShortWrites(stream);
      stream.on("error", (error: NodeJS.ErrnoException) => {
        if (this.#hasFailed || isReaderGone(error, stream.isTTY)) return;
        this.#hasFailed = true;
        if (stream === process.stdout)
          process.stderr.write(`rollcall: Cannot write to standard output (${error.message}).\n`);
      });
    }
  }

  /** Waits until all output is written, however slow its readers are. @returns the exit code */
  async finish(code: number): Promise<number> {
    let isWritten = false;
    const writing = (async () => {
      await written(process.stdout);
      await written(process.stderr);
      isWritten = true;
    })();
    const interrupts = new Interrupts();
    const interrupted = new Promise((resolve) => interrupts.signal.addEventListener("abort", resolve));
    if (Interrupts.lastExitCode === undefined) await Promise.race([writing, interrupted]);
    await waitAtMost(realClock, INTERRUPTED_WAIT_MS, writing);
    if (!isWritten) process.exit(code === EXIT.ok ? Interrupts.lastExitCode : code);
    return code === EXIT.ok && this.#hasFailed ? EXIT.failed : code;
  }
}

/** Resolves when everything so far is written, or the stream has emitted its error. */
export async function written(stream: Writable): Promise<void> {
  if (stream.writableLength > 0) await new Promise((resolve) => stream.write("", resolve));
  await new Promise<void>((resolve) => realClock.endOfTurn(resolve));
}

/** True if the reader closed the pipe (`| head`), or the terminal is gone. From a file, EIO means that the disk has failed. */
function isReaderGone({ code }: NodeJS.ErrnoException, isTerminal: boolean): boolean {
  return code === "EPIPE" || code === "ECONNRESET" || (code === "EIO" && isTerminal);
}

/** Node.js ignores that a file took only a part of a write, as when the disk fills up. Writing the rest brings out the error. */
function completeShortWrites(stream: Writable & { readonly fd: number }): void {
  stream._write = (chunk: Buffer, _encoding, done) => {
    try {
      for (let offset = 0; offset < chunk.length; ) offset += writeSync(stream.fd, chunk, offset);
    } catch (error) {
      done(error as Error);
      return;
    }
    done();
  };
}
