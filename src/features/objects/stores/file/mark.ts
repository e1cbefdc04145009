/**
 * An object's current claim and latest save, encoded in the *name* of an empty file, the mark. Each object has exactly one.
 * Renaming it is a compare-and-swap, which fails if another process renamed it first. Names never repeat, because `turn`, and
 * `seq` within a turn, only increase.
 */
export interface Mark {
  readonly turn: bigint;
  readonly seq: number;
  /** The highest fencing token that the object was claimed with. */
  readonly token: bigint;
  readonly alarmMs: number | undefined;
  /** The name of the state file in the same folder. That file is immutable once a mark refers to it. */
  readonly state: string | undefined;
}

/** The mark of an object before its first claim. */
export const FIRST_MARK: Mark = { turn: 0n, seq: 0, token: 0n, alarmMs: undefined, state: undefined };

const MARK = /^mark,(\d+),(\d+),(\d+),([^,]*),([^,]*)$/;
const STATE = /^state-(\d+)-(\d+)-\d+$/;

export function markName({ alarmMs, seq, state, token, turn }: Mark): string {
  return `mark,${turn},${seq},${token},${alarmMs ?? ""},${state ?? ""}`;
}

/** Parses the mark files among these names. Accepts only the exact form that `markName` writes, as no other could be renamed. */
export function readMarks(names: readonly string[]): readonly Mark[] {
  return names.flatMap((name) => {
    const [, turn, seq, token, alarmMs, state = ""] = MARK.exec(name) ?? [];
    if (turn === undefined || token === undefined || !(state === "" || STATE.test(state))) return [];
    const mark = {
      turn: BigInt(turn),
      seq: Number(seq),
      token: BigInt(token),
      alarmMs: alarmMs === "" ? undefined : Number(alarmMs),
      state: state === "" ? undefined : state,
    };
    return markName(mark) === name ? [mark] : [];
  });
}

/** @param attempt distinguishes the files of a save that was retried */
export function stateName(turn: bigint, seq: number, attempt: number): string {
  return `state-${turn}-${seq}-${attempt}`;
}

/** Returns the state files that are older than this mark, and so can never be referenced again. */
export function obsoleteStateFiles(names: readonly string[], { seq, turn }: Mark): readonly string[] {
  return names.filter((name) => {
    const [, ofTurn, ofSeq] = STATE.exec(name) ?? [];
    if (ofTurn === undefined) return false;
    return BigInt(ofTurn) < turn || (BigInt(ofTurn) === turn && Number(ofSeq) < seq);
  });
}
