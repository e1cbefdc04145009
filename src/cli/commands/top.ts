import { createColors } from "picocolors";
import { familiesOf } from "../../api/inside.ts";
import { pause } from "../../kernel/time/clock.ts";
import { realClock } from "../../kernel/time/real-clock.ts";
import { type AddCommand, addExamples, integerOption, runInCluster, withCommonFlags } from "../command.ts";
import { EXIT } from "../exit-codes.ts";
import { formatGroupEvent, formatNameEvent, formatNodeEvent } from "../format-events.ts";
import type { CommandContext } from "../run-in-cluster.ts";
import { type Line, type Rates, renderSnapshot, type Snapshot } from "../top/render.ts";

interface Flags {
  readonly once?: boolean;
  readonly intervalMs: number;
}

const INTERVAL_MS = { min: 100, max: 3_600_000, byDefault: 1_000 };
/** Only this many events are kept, because no screen shows more. */
const MAX_EVENTS = 50;
/** Fallback size if there is no terminal, or it reports no size. */
const FALLBACK_SIZE = { columns: 160, rows: 60 };

/** ANSI codes: move the cursor to the top left; clear to the end of the line; clear to the end of the screen. */
const CURSOR_HOME = "\u001b[H";
const CLEAR_LINE = "\u001b[K";
const CLEAR_REST = "\u001b[J";
/** ANSI codes to enter and leave the alternate screen with a hidden cursor, so that the terminal's content is restored on exit. */
const ENTER_ALT_SCREEN = "\u001b[?1049h\u001b[?25l";
const LEAVE_ALT_SCREEN = "\u001b[?25h\u001b[?1049l";

export const addTop: AddCommand = (program, done) => {
  const command = withCommonFlags(program.command("top"))
    .description("show a live view of nodes, names, groups and events, until Ctrl-C")
    .option("--once", "print the view once and exit")
    .addOption(integerOption("--interval-ms <ms>", "how often to refresh", INTERVAL_MS))
    .option("--json", "print each view as one line of JSON")
    .action(async () => {
      const flags = command.opts<Flags>();
      const work = runInCluster(command, { mayBeAlone: flags.once !== true }, async (context) => {
        const sampler = new ClusterSampler(context);
        if (flags.once === true) show(context, sampler.snapshot());
        else await refreshLoop(context, sampler, flags.intervalMs);
        return EXIT.ok;
      });
      done(await work);
    });
  addExamples(command, ["top", "top --once", "top --interval-ms 5000 --json >> top.jsonl"]);
};

async function refreshLoop(
  context: CommandContext,
  sampler: ClusterSampler,
  intervalMs: number,
): Promise<void> {
  const { json, output, signal } = context;
  const isLive = process.stdout.isTTY && !json;
  const leave = (): void => output.write(LEAVE_ALT_SCREEN);
  if (isLive) {
    output.write(ENTER_ALT_SCREEN);
    // Restore the terminal even if a second Ctrl-C forces an immediate exit.
    process.once("exit", leave);
  }
  try {
    while (!signal.aborted) {
      const snapshot = sampler.snapshot();
      if (isLive) redraw(context, snapshot);
      else show(context, snapshot);
      await pause(realClock, intervalMs, signal);
    }
  } finally {
    if (isLive) {
      process.off("exit", leave);
      leave();
    }
  }
}

function show({ json, output }: CommandContext, snapshot: Snapshot): void {
  if (json) output.jsonLine(snapshot);
  else output.line(`${renderSnapshot(snapshot, FALLBACK_SIZE).map(colored).join("\n")}\n`);
}

function redraw({ output }: CommandContext, snapshot: Snapshot): void {
  // Some terminals report a size of 0.
  const columns = process.stdout.columns || FALLBACK_SIZE.columns;
  const rows = process.stdout.rows || FALLBACK_SIZE.rows;
  const lines = renderSnapshot(snapshot, { columns, rows: rows - 1 }).map(
    (line) => colored(line) + CLEAR_LINE,
  );
  output.write(`${CURSOR_HOME}${lines.join("\n")}\n${CLEAR_REST}`);
}

const colors = createColors();
const STYLES = { plain: (text: string) => text, heading: colors.bold, warning: colors.yellow };

function colored({ style, text }: Line): string {
  return STYLES[style](text);
}

/**
 * Takes snapshots for `top`, and tracks what the node does not: recent events with their times, and rates since the last
 * snapshot.
 */
class ClusterSampler {
  readonly #context: CommandContext;
  #events: { readonly atMs: number; readonly text: string }[] = [];
  #changes = 0;
  #previous: { atMs: number; changes: number; received: number; sent: number } | undefined;

  constructor(context: CommandContext) {
    this.#context = context;
    const { node, scope, signal } = context;
    this.#follow(node.watchNodes({ signal }), formatNodeEvent);
    this.#follow(scope.names.watch(undefined, { signal }), formatNameEvent);
    this.#follow(scope.groups.watch(undefined, { signal }), formatGroupEvent);
  }

  snapshot(): Snapshot {
    const { node, scope } = this.#context;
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
      families: familiesOf(node),
      perSecond: this.#rates(),
      events: this.#events,
    };
  }

  #rates(): Rates | undefined {
    const { received, sent } = this.#context.node.stats().frames;
    const before = this.#previous;
    const atMs = realClock.now().monotonicMs;
    this.#previous = { atMs, changes: this.#changes, received, sent };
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
    format: (event: E) => readonly string[],
  ): void {
    void (async () => {
      for await (const event of events) {
        // The current state is already in the snapshot, so only changes are logged.
        if (event.kind === "state" || event.kind === "resync") continue;
        this.#changes += 1;
        const atMs = realClock.now().wallMs;
        this.#events.push(...format(event).map((text) => ({ atMs, text })));
        this.#events = this.#events.slice(-MAX_EVENTS);
      }
      // A watch fails when the node closes, which `runInCluster` reports.
    })().catch(() => undefined);
  }
}
