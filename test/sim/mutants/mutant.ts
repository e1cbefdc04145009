import type { SimulatorName } from "../../../tools/sim/runner/simulators.ts";

/** A text replacement in one source file. */
export interface Edit {
  /** Path relative to the repository root. */
  readonly file: string;
  /** The text to replace. It must occur exactly once in the file. */
  readonly find: string;
  readonly replace: string;
}

/** A bug planted on purpose: the simulator must find it. */
export interface Mutant {
  readonly name: string;
  readonly edits: readonly Edit[];
  /** Harmless edits that make the bug easier to trigger. With only these applied, every invariant must still hold. */
  readonly setupEdits?: readonly Edit[] | undefined;
  /** The simulator tier to run. Default: `machine`. */
  readonly tier?: SimulatorName | undefined;
  /** The invariants that are expected to detect the bug. A failure of any other invariant does not count. */
  readonly detectedBy: readonly string[];
  /** A minimal plan in `test/sim/regressions` that fails when this bug is planted. */
  readonly plan?: string | undefined;
  /** The maximum number of seeds to try: three times the number that detects the bug with 99% probability. */
  readonly seeds: number;
}

/** Thrown when the source has changed so that a mutant's text no longer occurs exactly once. */
export class MutantDoesNotApplyError extends Error {
  constructor(mutant: string, { file, find }: Edit, times: number) {
    super(
      `mutant "${mutant}" no longer applies: its text occurs ${times} times in ${file}, not once: ${find.slice(0, 80)}`,
    );
  }
}

export function allEdits({ edits, setupEdits = [] }: Mutant): readonly Edit[] {
  return [...setupEdits, ...edits];
}

export function applyEdits(mutant: Mutant, file: string, source: string): string {
  let mutated = source;
  for (const edit of allEdits(mutant)) {
    if (edit.file !== file) continue;
    const times = mutated.split(edit.find).length - 1;
    if (times !== 1) throw new MutantDoesNotApplyError(mutant.name, edit, times);
    mutated = mutated.replace(edit.find, () => edit.replace);
  }
  return mutated;
}
