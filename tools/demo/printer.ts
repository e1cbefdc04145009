import type { Clock } from "../../src/kernel/time/clock.ts";

/** The destination of the demo's output, and whether it supports colour. */
interface TerminalOutput {
  write(text: string): void;
  readonly supportsColour: boolean;
}

type TextStyle = "bold" | "dim" | "red" | "green" | "yellow" | "cyan";

/** The ANSI codes that switch each text style on and off. Early releases of Node 20 lack `util.styleText`. */
const ANSI_STYLE_CODES: Readonly<Record<TextStyle, readonly [on: number, off: number]>> = {
  bold: [1, 22],
  dim: [2, 22],
  red: [31, 39],
  green: [32, 39],
  yellow: [33, 39],
  cyan: [36, 39],
};

const TIME_COLUMN_WIDTH = 7;

const SYMBOL_LEGEND = [
  "! a fault that the demo causes",
  "· what a node saw",
  "✓ a claim that was checked on every node",
  "✗ a claim that failed. The demo then ends with an error",
];

/** Prints the demo's output line by line, each line with the seconds since the start. */
export class DemoPrinter {
  readonly #terminalOutput: TerminalOutput;
  readonly #clock: Clock;
  readonly #startMs: number;
  #sectionCount = 0;
  #passedCheckCount = 0;
  /** The timestamp of the last printed line. */
  #lastLineTimestampMs: number;
  #isMuted = false;

  constructor(output: TerminalOutput, clock: Clock) {
    this.#terminalOutput = output;
    this.#clock = clock;
    this.#startMs = clock.now().wallMs;
    this.#lastLineTimestampMs = this.#startMs;
  }

  /** The number of checks that have passed. */
  get passedCheckCount(): number {
    return this.#passedCheckCount;
  }

  printTitle(text: string, subtitle: string): void {
    this.#writeToTerminal(`\n${this.#applyStyle("bold", text)}\n${this.#applyStyle("dim", subtitle)}\n`);
    for (const line of SYMBOL_LEGEND) this.#writeToTerminal(`${this.#applyStyle("dim", `  ${line}`)}\n`);
  }

  printSection(text: string): void {
    this.#sectionCount += 1;
    this.#writeToTerminal(`\n${this.#applyStyle("bold", `${this.#sectionCount}. ${text}`)}\n`);
  }

  /** Prints an action of the demo, or an explanation. */
  printInfo(text: string): void {
    this.#printLine(this.#now(), " ", text);
  }

  /** Prints an event that a node observed, with the time of the event. */
  printEvent(atMs: number, text: string): void {
    this.#printLine(atMs, this.#applyStyle("cyan", "·"), text);
  }

  /** Prints a fault that the demo injects on purpose. */
  printInjectedFault(text: string): void {
    this.#printLine(this.#now(), this.#applyStyle("yellow", "!"), this.#applyStyle("yellow", text));
  }

  /** Prints a check that passed on every node. */
  printPassedCheck(text: string): void {
    this.#passedCheckCount += 1;
    this.#printLine(this.#now(), this.#applyStyle("green", "✓"), this.#applyStyle("green", text));
  }

  printFailedCheck(text: string, unmet: readonly string[]): void {
    this.printError(`FAILED: ${text}`);
    for (const each of unmet)
      this.#printLine(this.#now(), " ", `  ${this.#applyStyle("yellow", `expected ${each}`)}`);
  }

  /** Prints an error that ends the demo. */
  printError(text: string): void {
    this.#printLine(this.#now(), this.#applyStyle("red", "✗"), this.#applyStyle("red", text));
  }

  printPlainText(text: string): void {
    this.#writeToTerminal(`${text}\n`);
  }

  /** Suppresses all further output. */
  mute(): void {
    this.#isMuted = true;
  }

  #writeToTerminal(text: string): void {
    if (!this.#isMuted) this.#terminalOutput.write(text);
  }

  /**
   * Events are printed a little after they happen, possibly below newer lines, so timestamps are clamped to never
   * decrease.
   */
  #printLine(atMs: number, symbol: string, text: string): void {
    this.#lastLineTimestampMs = Math.max(this.#lastLineTimestampMs, atMs);
    const seconds = ((this.#lastLineTimestampMs - this.#startMs) / 1_000).toFixed(2);
    this.#writeToTerminal(
      `${this.#applyStyle("dim", `${seconds.padStart(TIME_COLUMN_WIDTH)} s`)} ${symbol} ${text}\n`,
    );
  }

  #now(): number {
    return this.#clock.now().wallMs;
  }

  #applyStyle(style: TextStyle, text: string): string {
    const [on, off] = ANSI_STYLE_CODES[style];
    return this.#terminalOutput.supportsColour ? `\u001b[${on}m${text}\u001b[${off}m` : text;
  }
}

/** Enables colour only on a terminal, and only if NO_COLOR is not set (see no-color.org). */
export function createTerminalOutput(
  stream: NodeJS.WriteStream,
  environment: NodeJS.ProcessEnv,
): TerminalOutput {
  const { NO_COLOR = "", TERM } = environment;
  return {
    write: (text) => stream.write(text),
    supportsColour: stream.isTTY === true && NO_COLOR === "" && TERM !== "dumb",
  };
}
