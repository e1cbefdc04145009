import {
  AT_MOST_ONCE,
  CALL_ORDER,
  CLEANED_UP,
  CONTIGUOUS,
  CURRENT,
  FORWARD,
  INCLUDED,
  NO_RESET,
  SAVED,
  SHARED,
  WRITER_ORDER,
} from "../../../tools/sim/channels/rules.ts";
import type { Mutant } from "./mutant.ts";

const LOG = "src/addons/channels/history/log.ts";
const MIRROR = "src/addons/channels/history/mirror.ts";
const CALLS = "src/addons/channels/live/live-objects.ts";
const LOOP = "src/features/objects/caller/watch-loop.ts";
const ACTIVATION = "src/features/objects/host/activation/activation.ts";

function planted(
  name: string,
  by: readonly string[],
  seeds: number,
  file: string,
  find: string,
  replace: string,
): Mutant {
  return { name: `channels: ${name}`, tier: "channels", edits: [{ file, find, replace }], by, seeds };
}

/** Bugs in watches, history and live objects. */
export const CHANNELS: readonly Mutant[] = [
  planted("every log has the same base cursor", [CURRENT], 1_500, LOG, "base: random()", 'base: "base"'),
  planted(
    "a repeated batch is logged again",
    [WRITER_ORDER],
    600,
    LOG,
    "if (number <= (state.writers.get(writer)?.[0] ?? 0)) return;",
    "",
  ),
  planted(
    "an unknown cursor causes a reset without a new read",
    [NO_RESET],
    600,
    MIRROR,
    "this.#completeRead >= firstRead",
    "firstRead > 0",
  ),
  planted("a replay repeats the last message", [CONTIGUOUS], 60, MIRROR, "index > last", "index >= last"),
  planted(
    "every join with an unknown cursor reads the log",
    [SHARED],
    30,
    "src/addons/channels/history/history.ts",
    "if (!this.#isReading) void this.#readAll();",
    "void this.#readAll();",
  ),
  planted(
    "a watch accepts an older version",
    [FORWARD],
    1_500,
    "src/features/objects/version.ts",
    "return turn < other[2] || (turn === other[2] && seq < other[1]);",
    "return seq < 0;",
  ),
  planted(
    "a watch keeps waiting for a dead owner",
    [CURRENT],
    600,
    LOOP,
    "return signal.aborted ? 0 : this.#onError(error);",
    "return signal.aborted ? 0 : TIMEOUT_MS;",
  ),
  planted(
    "waiting reads are not released when their object stops",
    [CURRENT],
    600,
    ACTIVATION,
    "this.waitingReads?.close();",
    "",
  ),
  planted(
    "a save does not wake waiting reads",
    [CURRENT],
    30,
    ACTIVATION,
    "this.waitingReads?.onSaved();",
    "",
  ),
  planted(
    "reads see changes that are not saved",
    [SAVED],
    100,
    "src/features/objects/host/activation/object-state.ts",
    "const { latest, saved } = this.#saver;",
    "const { latest } = this.#saver;\n    const saved = latest;",
  ),
  planted(
    "a watch that ends keeps its object active",
    [CLEANED_UP],
    30,
    LOOP,
    "if (request?.isWaiting === true)\n",
    "if (id === undefined)\n",
  ),
  planted(
    "a call is answered before the refresh",
    [INCLUDED],
    30,
    CALLS,
    "await value.refresh();",
    "await undefined;",
  ),
  planted("a lost call is repeated after a later one", [CALL_ORDER], 1_500, CALLS, "lastCall = result;", ""),
  planted(
    "a repeat that was forgotten runs again",
    [AT_MOST_ONCE],
    200,
    "src/features/objects/host/activation/answers.ts",
    "return forgottenMs > 0 &&",
    "return forgottenMs < 0 &&",
  ),
];
