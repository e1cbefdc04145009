import { createColors } from "picocolors";
import { pause } from "../../kernel/clock.ts";
import { realClock } from "../../runtime/real-clock.ts";
import {
  type AddCommand,
  type CommonFlags,
  examples,
  flagsOf,
  parseWhole,
  type Visit,
  visit,
  withCommonFlags,
} from "../command.ts";
import { wordsOfGroup, wordsOfName, wordsOfNode } from "../event-words.ts";
import { EXIT } from "../exit-codes.ts";
import { type Line, pictureOf, type Rates, type Snapshot } from "../top/picture.ts";

interface Flags extends CommonFlags {
  readonly once?: boolean;
  readonly intervalMs: number;
}

const INTERVAL_MS = 1_000;
const LONGEST_MS = 3_600_000;
/** Only this many events are kept, because no screen shows more. */
const MOST_EVENTS = 50;
/** Fallback size if there is no terminal, or it reports no size. */
const SIZE = { columns: 160, rows: 60 };

/** ANSI codes: move the cursor to the top left; clear to the end of the line; clear to the end of the screen. */
const HOME = "\u001b[H";
const CLEAR_LINE = "\u001b[K";
const CLEAR_REST = "\u001b[J";
/** ANSI codes to enter and leave the alternate screen with a hidden cursor, so that the terminal's content is restored on exit. */
const ENTER = "\u001b[?1049h\u001b[?25l";
const LEAVE = "\u001b[?25h\u001b[?1049l";

export const addTop: AddCommand = (program, done) => {
  const command = withCommonFlags(program.command("top"))
    .description("show a live view of nodes, names, groups and events, until Ctrl-C")
    .option("--once", "print the view once and exit")
    .option(
      "--interval-ms <ms>",
      "how often to refresh",
      parseWhole("--interval-ms", 100, LONGEST_MS),
      INTERVAL_MS,
    )
    .option("--json", "print each view as one line of JSON")
    .action(async () => {
      const flags = flagsOf<Flags>(command);
      const work = visit(flags, { mayBeAlone: flags.once !== true }, async (visited) => {
        const camera = new Camera(visited);
        if (flags.once === true) show(visited, camera.snapshot());
        else await film(visited, camera, flags.intervalMs);
        return EXIT.ok;
      });
      done(await work);
    });
  examples(command, ["top", "top --once", "top --interval-ms 5000 --json >> top.jsonl"]);
};

async function film(visited: Visit, camera: Camera, intervalMs: number): Promise<void> {
  const { json, output, signal } = visited;
  const isLive = process.stdout.isTTY && !json;
  const leave = (): void => output.write(LEAVE);
  if (isLive) {
    output.write(ENTER);
    // Restore the terminal even if a second Ctrl-C forces an immediate exit.
    process.once("exit", leave);
  }
  try {
    while (!signal.aborted) {
      const snapshot = camera.snapshot();
      if (isLive) redraw(visited, snapshot);
      else show(visited, snapshot);
      await pause(realClock, intervalMs, signal);
    }
  } finally {
    if (isLive) {
      process.off("exit", leave);
      leave();
    }
  }
}

function show({ json, output }: Visit, snapshot: Snapshot): void {
  if (json) output.jsonLine(snapshot);
  else output.line(`${pictureOf(snapshot, SIZE).map(colored).join("\n")}\n`);
}

function redraw({ output }: Visit, snapshot: Snapshot): void {
  // Some terminals report a size of 0.
  const columns = process.stdout.columns || SIZE.columns;
  const rows = process.stdout.rows || SIZE.rows;
  const lines = pictureOf(snapshot, { columns, rows: rows - 1 }).map((line) => colored(line) + CLEAR_LINE);
  output.write(`${HOME}${lines.join("\n")}\n${CLEAR_REST}`);
}

const colors = createColors();

function colored({ style, text }: Line): string {
  switch (style) {
    case "plain":
      return text;
    case "heading":
      return colors.bold(text);
    case "warning":
      return colors.yellow(text);
  }
}

/**
 * Takes snapshots for `top`, and tracks what the node does not: recent events with their times, and rates since the last
 * snapshot.
 */
class Camera {
  readonly #visit: Visit;
  #events: { readonly atMs: number; readonly text: string }[] = [];
  #changes = 0;
  #before: { atMs: number; changes: number; received: number; sent: number } | undefined;

  constructor(visited: Visit) {
    this.#visit = visited;
    const { node, scope, signal } = visited;
    this.#follow(node.watchNodes({ signal }), wordsOfNode);
    this.#follow(scope.names.watch(undefined, { signal }), wordsOfName);
    this.#follow(scope.groups.watch(undefined, { signal }), wordsOfGroup);
  }

  snapshot(): Snapshot {
    const { node, scope } = this.#visit;
    const groups = scope.groups.list();
    return {
      cluster: node.cluster,
      atMs: realClock.now().wallMs,
      nodes: node.nodes().map(({ id, name, state }) => ({
        id,
        name,
        state,
        names: scope.names.count({ node: id }),
        isSelf: id === node.id,
      })),
      names: scope.names.count(),
      groups: groups.length,
      members: groups.reduce((sum, group) => sum + scope.groups.count(group), 0),
      perSecond: this.#rates(),
      events: this.#events,
    };
  }

  #rates(): Rates | undefined {
    const { received, sent } = this.#visit.node.stats().frames;
    const before = this.#before;
    const atMs = realClock.now().monotonicMs;
    this.#before = { atMs, changes: this.#changes, received, sent };
    if (before === undefined) return undefined;
    const seconds = (atMs - before.atMs) / 1_000;
    return {
      changes: (this.#changes - before.changes) / seconds,
      framesIn: (received - before.received) / seconds,
      framesOut: (sent - before.sent) / seconds,
    };
  }

  #follow<E extends { readonly kind: string }>(
    events: AsyncIterable<E>,
    wordsOf: (event: E) => readonly string[],
  ): void {
    void (async () => {
      for await (const event of events) {
        // The current state is already in the snapshot, so only changes are logged.
        if (event.kind === "state" || event.kind === "resync") continue;
        this.#changes += 1;
        const atMs = realClock.now().wallMs;
        this.#events.push(...wordsOf(event).map((text) => ({ atMs, text })));
        this.#events = this.#events.slice(-MOST_EVENTS);
      }
      // A watch fails when the node closes, which `visit` reports.
    })().catch(() => undefined);
  }
}
