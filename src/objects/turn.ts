import type { Outcome } from "../kernel/errors.ts";
import { quote } from "../kernel/quote.ts";
import type { Value } from "../kernel/value.ts";
import type { BlockedCall, CallbackName } from "../runtime/callbacks.ts";
import type { Answer, Link } from "./messages.ts";
import type { ObjectId } from "./store.ts";
import type { Self } from "./types.ts";

/** Something that is to be done with the object, alone: a call, or its alarm. */
export interface Turn {
  /** The call or hook of the definition that it runs. */
  readonly name: string;
  /** Undefined: it is a hook, and not a call. */
  readonly caller?: BlockedCall | undefined;
  /** Names the call: its answer is kept with the state. */
  readonly id?: string | undefined;
  /** The size of its arguments. */
  readonly bytes?: number;
  /** Who waits for its answer. */
  readonly chain: readonly Link[];
  run(self: Self<unknown>): unknown;
  /** Whether anybody still waits for it. */
  isAwaited(): boolean;
  /** It has run, and waits for a save: its arguments can be released. */
  awaitSave?(): void;
  /** It is done, and saved. */
  answer(value: Value): void;
  /** It threw this. `hasSaved`: what it had changed when it last called `self.save()` stays. */
  fail(error: unknown, hasSaved: boolean): void;
  /** Its changes were not saved, or may not have been. `isFinal`: it would not help to name it and call again. */
  lose(outcome: Outcome, isFinal?: boolean): void;
  /** It has not begun. */
  refuse(answer: Answer): void;
}

/** For whom a call to an object is made. */
export interface Caller {
  /** Resolves when the call may leave. */
  ready(): Promise<void>;
  /** It does. @throws ObjectMovedError if it could never be answered */
  begin(callee: Pick<ObjectId, "key" | "type">): { readonly chain: readonly Link[]; end(): void };
}

const nothing = (): void => undefined;

/** A turn for a hook of the definition, which no caller waits for. */
export function hookTurn(name: string, parts: Pick<Turn, "run" | "fail"> & Partial<Turn>): Turn {
  return {
    name,
    chain: [],
    isAwaited: () => true,
    answer: nothing,
    lose: nothing,
    refuse: nothing,
    ...parts,
  };
}

/** How warnings name a call or hook of an object. */
export function callbackName({ key, type }: ObjectId, name: string): CallbackName {
  return { callback: `${type}.${name}`, subject: `key ${quote(key)}`, details: { object: type, key } };
}

export function* callersOf(turns: readonly Turn[]): Iterable<BlockedCall> {
  for (const { caller } of turns) if (caller !== undefined) yield caller;
}
