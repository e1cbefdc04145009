import { type Clock, monotonicNow } from "../../kernel/clock.ts";
import { getOrCreate } from "../../kernel/get-or-create.ts";
import type { Operation } from "../../runtime/telemetry.ts";
import type { Span } from "../../runtime/tracer.ts";
import type { Cluster } from "../cluster.ts";
import type { TypeMetrics } from "../metrics.ts";
import { textOfKey } from "../shards.ts";
import type { ObjectId } from "../store.ts";
import type { Turn } from "../turn.ts";

type WaitingCalls = readonly { readonly span?: Span | undefined }[];

const NO_SPANS: readonly Span[] = [];

/** Records the hooks, loads and saves of one object type. Calls record themselves. */
export class TypeObserver {
  readonly metrics: TypeMetrics;
  readonly #clock: Clock;
  readonly #definition: object;
  readonly #waitingFor: (id: ObjectId) => WaitingCalls | undefined;
  /** The spans of changes that no save includes yet. They are kept here, so that an object needs no field for them. */
  readonly #unsaved = new Map<ObjectId, Span[]>();

  constructor(
    cluster: Cluster,
    { definition, type }: { readonly type: string; readonly definition: object },
    waitingFor: (id: ObjectId) => WaitingCalls | undefined,
  ) {
    this.metrics = cluster.metrics.of(type, cluster.tracer);
    this.#clock = cluster.clock;
    this.#definition = definition;
    this.#waitingFor = waitingFor;
  }

  /** Wraps a hook that is about to run. `onStart` joins the trace of the first traced call that waits for it. */
  hook(id: ObjectId, turn: Turn): Turn {
    const { name } = turn;
    if (turn.caller !== undefined || Reflect.get(this.#definition, name) === undefined) return turn;
    const { calls, failures, latency } = this.metrics.method(name);
    const span = name === "onStart" ? this.#startChild("hook", id, name) : undefined;
    const sinceMs = monotonicNow(this.#clock);
    const finish = (): void => {
      calls.increment();
      latency.record(monotonicNow(this.#clock) - sinceMs);
      span?.end();
    };
    return {
      ...turn,
      span,
      run: span === undefined ? turn.run : (self) => span.enter(() => turn.run(self)),
      answer: (value) => {
        finish();
        turn.answer(value);
      },
      fail: (error, hasSaved) => {
        failures.incrementFor(error);
        span?.fail(error);
        finish();
        turn.fail(error, hasSaved);
      },
      reportUnsaved: (outcome, isFinal) => {
        failures.increment("OBJECT_MOVED");
        span?.fail(undefined, "OBJECT_MOVED");
        finish();
        turn.reportUnsaved(outcome, isFinal);
      },
    };
  }

  /** Returns `loading`, which resolves with undefined if it gives up. The span then shows the store's last error. */
  traceLoad<T>(
    object: { readonly id: ObjectId; readonly failure: unknown },
    loading: Promise<T>,
  ): Promise<T> {
    const span = this.#startChild("load", object.id);
    if (span === undefined) return loading;
    loading.then(
      (claimed) =>
        claimed === undefined && object.failure !== undefined ? span.fail(object.failure) : span.end(),
      (error) => span.fail(error),
    );
    return loading;
  }

  /** Starts the span of a change. Calls that share a save each get one, because they belong to different traces. */
  startSave(id: ObjectId, parent: Span): void {
    const spans = getOrCreate(this.#unsaved, id, () => []);
    const span = parent.child({ kind: "save", type: id.type, key: textOfKey(id.key) });
    if (span !== undefined) spans.push(span);
  }

  /** Removes and returns the spans of all changes since the last save was sent. */
  takeSaves(id: ObjectId): readonly Span[] {
    const spans = this.#unsaved.size === 0 ? undefined : this.#unsaved.get(id);
    if (spans !== undefined) this.#unsaved.delete(id);
    return spans ?? NO_SPANS;
  }

  #startChild(kind: Operation["kind"], id: ObjectId, method?: string): Span | undefined {
    const parent = this.#waitingFor(id)?.find(({ span }) => span !== undefined)?.span;
    return parent?.child({ kind, type: id.type, key: textOfKey(id.key), method });
  }
}
