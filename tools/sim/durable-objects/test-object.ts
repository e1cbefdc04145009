import { defineObject, objectNamed } from "../../../src/features/objects/define.ts";
import type { Key } from "../../../src/features/objects/store.ts";
import type { AnyObjectType, Remote, Self } from "../../../src/features/objects/types.ts";
import type { DurableObjectOperation, UserCallbackName } from "./plan.ts";

/** The type name of all objects in the simulation. */
export const TEST_OBJECT_TYPE_NAME = "list";

/** The key of the object that other objects call from their `onStop`. */
const OBJECT_KEY_CALLED_ON_STOP = "z";

type ActionAfterAppendingEntry = Extract<DurableObjectOperation, { kind: "add" }>["last"];
type AlarmFailureMode = Extract<DurableObjectOperation, { kind: "alarm" }>["afterSave"];

interface TestObjectState {
  entries: string[];
  /** The entry that the pending alarm will add, and when. `hasFailed`: the failure planned in `afterSave` has happened. */
  next:
    | {
        readonly text: string;
        readonly atMs: number;
        readonly afterSave: AlarmFailureMode;
        hasFailed?: boolean;
      }
    | undefined;
}

/** Declared explicitly, because TypeScript cannot infer a self-referential type. */
interface TestObjectCallSignatures extends AnyObjectType {
  readonly definition: {
    readonly calls: {
      ask(self: never, others: readonly string[], text: string): Promise<void>;
      postpone(self: never, afterMs: number): boolean;
    };
  };
}

export interface TestObjectOptions {
  readonly isStronglyConsistent: boolean;
  readonly idleTimeoutMs: number;
  readonly hasStartHook: boolean;
  readonly sleep: (ms: number, signal?: AbortSignal) => Promise<void>;
  /** Returns a promise for the callback to await if the plan makes it hang. */
  readonly hangIfFaultInjected: (callback: UserCallbackName, key: Key) => Promise<void> | undefined;
  /** Kills the object's node, unless the node is shutting down or the plan's fault phase is over. */
  readonly crashNode: () => Promise<void>;
  /** Called when the object starts to add this entry. */
  readonly onEntryAppendStarted: (text: string, token: bigint | undefined) => void;
  /** Called when one object calls another. Returns a function to invoke when that call settles. */
  readonly onCallToOtherObject: (caller: Key, callee: Key) => () => void;
  /** Called when the alarm fires, `lateMs` after it was due. `text` is undefined if no alarm was set. */
  readonly onAlarm: (text: string | undefined, lateMs: number, isRetry: boolean) => void;
  /** The call that `onStop` makes to another object, if any. */
  readonly callOtherObjectOnStop: ((other: Remote<TestObjectCallSignatures>) => Promise<void>) | undefined;
  readonly recordCoverage: (point: string) => void;
}

/** Defines the test object: an append-only list, in which lost, duplicated or reordered calls are visible. */
export function defineTestObject(name: string, settings: TestObjectOptions) {
  const { hangIfFaultInjected, recordCoverage, onCallToOtherObject, onEntryAppendStarted, sleep } = settings;
  const { hasStartHook, idleTimeoutMs, callOtherObjectOnStop, isStronglyConsistent } = settings;
  return defineObject(name, {
    state: (): TestObjectState => ({ entries: [], next: undefined }),
    strict: isStronglyConsistent,
    idleMs: idleTimeoutMs,
    calls: {
      async add(self, text: string, workMs: number, last: ActionAfterAppendingEntry): Promise<void> {
        onEntryAppendStarted(text, self.token);
        const hanging = hangIfFaultInjected("call", self.key);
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
      ring(self, text: string, afterMs: number, afterSave: AlarmFailureMode): void {
        // Do not replace a pending alarm.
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
          onEntryAppendStarted(text, self.token);
          self.state.entries.push(text);
          return;
        }
        const answered = onCallToOtherObject(self.key, next);
        try {
          await self.object(objectNamed<TestObjectCallSignatures>(name), next).ask(rest, text);
        } finally {
          answered();
        }
      },
    },
    reads: { entries: ({ entries }) => entries },
    ...(hasStartHook
      ? { onStart: ({ key }: { readonly key: Key }) => hangIfFaultInjected("onStart", key) }
      : {}),
    onAlarm: (self) => handleAlarm(self, settings),
    async onStop(self, why) {
      recordCoverage(`an object stops: ${why}`);
      await hangIfFaultInjected("onStop", self.key);
      if (self.key !== OBJECT_KEY_CALLED_ON_STOP)
        await callOtherObjectOnStop?.(
          self.object(objectNamed<TestObjectCallSignatures>(name), OBJECT_KEY_CALLED_ON_STOP),
        );
    },
  });
}

async function handleAlarm(
  self: Self<TestObjectState>,
  { crashNode, hangIfFaultInjected, recordCoverage, onAlarm }: TestObjectOptions,
): Promise<void> {
  const { next } = self.state;
  onAlarm(next?.text, self.nowMs - (next?.atMs ?? 0), next?.hasFailed === true);
  await hangIfFaultInjected("onAlarm", self.key);
  if (next?.afterSave !== undefined && next.hasFailed !== true) {
    next.hasFailed = true;
    await self.save();
    recordCoverage(`onAlarm saves, then: ${next.afterSave}`);
    if (next.afterSave === "crash") await crashNode();
    throw new Error("as planned");
  }
  if (next !== undefined) self.state.entries.push(next.text);
  self.state.next = undefined;
}

export type TestObjectDefinition = ReturnType<typeof defineTestObject>;
