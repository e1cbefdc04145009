import { defineObject, objectNamed } from "../../../src/features/objects/define.ts";
import type { Key } from "../../../src/features/objects/store.ts";
import type { AnyObjectType, Remote, Self } from "../../../src/features/objects/types.ts";
import type { Callback, ObjectOperation } from "./plan.ts";

/** What all objects are of. */
export const LIST = "list";

/** The object that others call from their `onStop`. */
const CALLED_ON_STOP = "z";

type Last = Extract<ObjectOperation, { kind: "add" }>["last"];
type AfterSave = Extract<ObjectOperation, { kind: "alarm" }>["afterSave"];

interface List {
  entries: string[];
  /** What its alarm will add, and when. `hasFailed`: it has done what `afterSave` says. */
  next:
    | { readonly text: string; readonly atMs: number; readonly afterSave: AfterSave; hasFailed?: boolean }
    | undefined;
}

/** Written out, for TypeScript does not infer what refers to itself. */
interface Asked extends AnyObjectType {
  readonly definition: {
    readonly calls: {
      ask(self: never, others: readonly string[], text: string): Promise<void>;
      postpone(self: never, afterMs: number): boolean;
    };
  };
}

export interface ListSettings {
  readonly strict: boolean;
  readonly idleMs: number;
  readonly hasOnStart: boolean;
  readonly sleep: (ms: number, signal?: AbortSignal) => Promise<void>;
  /** What a callback has to await first, if it is to hang. */
  readonly enter: (callback: Callback, key: Key) => Promise<void> | undefined;
  /** Kills its node, unless that is leaving or the plan has come to rest. */
  readonly crash: () => Promise<void>;
  /** Code of the object begins to add this. */
  readonly onBegin: (text: string, token: bigint | undefined) => void;
  /** One object asks another. Returns what to call when it has an answer. */
  readonly onAsk: (by: Key, asked: Key) => () => void;
  /** Its alarm rings, so much later than it was set for. Without a text: it was not set. */
  readonly onAlarm: (text: string | undefined, lateMs: number, isRetry: boolean) => void;
  /** What `onStop` does with another object, if anything. */
  readonly onStop: ((other: Remote<Asked>) => Promise<void>) | undefined;
  readonly mark: (mark: string) => void;
}

/** A list that keeps what it was asked to, in order: whatever goes wrong with an object shows in it. */
export function defineList(name: string, settings: ListSettings) {
  const { enter, hasOnStart, idleMs, mark, onAsk, onBegin, onStop, sleep, strict } = settings;
  return defineObject(name, {
    state: (): List => ({ entries: [], next: undefined }),
    strict,
    idleMs,
    calls: {
      async add(self, text: string, workMs: number, last: Last): Promise<void> {
        onBegin(text, self.token);
        const hanging = enter("call", self.key);
        if (hanging !== undefined) await hanging;
        if (workMs > 0 && last !== "save") await sleep(workMs, last === "poll" ? self.signal : undefined);
        self.state.entries.push(text);
        if (last === "save") {
          await self.save();
          if (workMs > 0) await sleep(workMs);
        }
        if (last === "forgetAndThrow") self.end({ forget: true });
        if (last === "throw" || last === "forgetAndThrow") throw new Error("as planned");
        if (last === "end") self.end();
      },
      ring(self, text: string, afterMs: number, afterSave: AfterSave): void {
        // One that is set already goes first.
        if (self.state.next !== undefined) throw new Error("it has an alarm");
        self.alarm(afterMs);
        self.state.next = { text, atMs: self.nowMs + afterMs, afterSave };
      },
      postpone(self, afterMs: number): boolean {
        const { next } = self.state;
        if (next === undefined) return false;
        self.alarm(afterMs);
        self.state.next = { ...next, atMs: self.nowMs + afterMs };
        return true;
      },
      async ask(self, others: readonly string[], text: string): Promise<void> {
        const [next, ...rest] = others;
        if (next === undefined) {
          onBegin(text, self.token);
          self.state.entries.push(text);
          return;
        }
        const answered = onAsk(self.key, next);
        try {
          await self.object(objectNamed<Asked>(name), next).ask(rest, text);
        } finally {
          answered();
        }
      },
    },
    reads: { entries: ({ entries }) => entries },
    ...(hasOnStart ? { onStart: ({ key }: { readonly key: Key }) => enter("onStart", key) } : {}),
    onAlarm: (self) => ringAlarm(self, settings),
    async onStop(self, why) {
      mark(`an object stops: ${why}`);
      await enter("onStop", self.key);
      if (self.key !== CALLED_ON_STOP) await onStop?.(self.object(objectNamed<Asked>(name), CALLED_ON_STOP));
    },
  });
}

async function ringAlarm(self: Self<List>, { crash, enter, mark, onAlarm }: ListSettings): Promise<void> {
  const { next } = self.state;
  onAlarm(next?.text, self.nowMs - (next?.atMs ?? 0), next?.hasFailed === true);
  await enter("onAlarm", self.key);
  if (next?.afterSave !== undefined && next.hasFailed !== true) {
    next.hasFailed = true;
    await self.save();
    mark(`onAlarm saves, then: ${next.afterSave}`);
    if (next.afterSave === "crash") await crash();
    throw new Error("as planned");
  }
  if (next !== undefined) self.state.entries.push(next.text);
  self.state.next = undefined;
}

export type ListType = ReturnType<typeof defineList>;
