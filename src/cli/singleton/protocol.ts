import type { Socket } from "node:net";
import type { Now } from "../../kernel/time/clock.ts";

/*
 * Messages between a runner and its watchdog: JSON lines over a pipe that closes when either exits. Deadlines are absolute times
 * on clocks that both processes share, so a deadline stays correct however late it is read.
 */

/** The timing of the signals that the watchdog sends to the command. */
export interface GuardTimes {
  /** SIGTERM is sent this long before the deadline, unless a later deadline has arrived. */
  readonly warnMs: number;
  /** Delay from SIGTERM to SIGKILL, if the deadline allows it. */
  readonly graceMs: number;
  /** SIGKILL is sent this long before the deadline, to allow for late timers and signal delivery. */
  readonly marginMs: number;
}

export type ToWatchdog =
  | {
      readonly kind: "setup";
      readonly command: readonly string[];
      readonly times: GuardTimes;
      readonly deadline: Now;
    }
  /** The command may start: the runner now knows its process group, and can kill it. */
  | { readonly kind: "go" }
  | { readonly kind: "deadline"; readonly deadline: Now }
  | { readonly kind: "lost" }
  | { readonly kind: "pass"; readonly signal: NodeJS.Signals };

/** How the command exited. `isLost` is true if it was stopped because the name was lost or about to be lost. */
export interface CommandEnd {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  readonly isLost: boolean;
}

export type FromWatchdog =
  | { readonly kind: "started"; readonly group: number }
  | ({ readonly kind: "ended" } & CommandEnd);

/** Reads JSON lines from the socket. Calls `onGone` once, after the last line, when the socket closes for any reason. */
export function readLines<M>(socket: Socket, onLine: (message: M) => void, onGone: () => void): void {
  let rest = "";
  socket.setEncoding("utf8");
  socket.on("data", (chunk: string) => {
    const lines = (rest + chunk).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines) onLine(JSON.parse(line) as M);
  });
  // Ignore errors, because `close` follows.
  socket.on("error", () => undefined);
  socket.once("close", onGone);
}

export function writeLine(socket: Socket, message: ToWatchdog | FromWatchdog): void {
  if (socket.writable) socket.write(`${JSON.stringify(message)}\n`);
}
