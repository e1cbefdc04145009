import { InvalidArgumentError } from "../../../../kernel/errors/errors.ts";
import type { Pid } from "../../../../kernel/ids.ts";
import { printAs } from "../../../../kernel/logging/custom-inspect.ts";
import type { NodeCore } from "../../../../node/core.ts";
import type { CallbackSite } from "../../../../runtime/callbacks/callbacks.ts";
import { OnStopContext } from "../../../../runtime/callbacks/on-stop-context.ts";
import { setStack } from "../../../../runtime/calls/caller-stacks.ts";
import type { Key } from "../../store.ts";
import { isForOnStop, type Turn } from "../../turn.ts";
import type { AnyObjectType, EndOptions, ObjectCallOptions, Remote, Self } from "../../types.ts";
import type { Activation } from "./activation.ts";
import { NotSavedError } from "./saver.ts";

export interface RunningTurn extends CallbackSite {
  readonly self: ObjectSelf;
  readonly turn: Turn;
  /** On the monotonic clock. */
  readonly beganAtMs: number;
  /** True if the call has saved changes with `self.save()`. */
  hasSaved: boolean;
}

/** The `self` argument of one call. Members that could change the object throw once the call has ended. */
export class ObjectSelf implements Self<unknown> {
  static {
    printAs(ObjectSelf, "Self", (self) => ({ type: self.#activation.id.type, key: self.key }));
  }

  readonly #activation: Activation;
  readonly #core: NodeCore;
  /** Callbacks registered with `self.after`. They run once the call's changes are saved. */
  readonly effects: ((state: never) => unknown)[] = [];
  #isClosed = false;
  #context: OnStopContext | undefined;

  constructor(activation: Activation, core: NodeCore) {
    this.#activation = activation;
    this.#core = core;
  }

  get state(): unknown {
    return this.#requireOpen("state").state.value;
  }

  set state(state: unknown) {
    this.#requireOpen("state").state.value = state;
  }

  get key(): Key {
    return this.#activation.id.key;
  }

  get pid(): Pid {
    return this.#activation.pid;
  }

  get token(): bigint | undefined {
    return this.#activation.token;
  }

  get signal(): AbortSignal {
    return this.#activation.signal;
  }

  get nowMs(): number {
    return this.#core.clock.now().wallMs;
  }

  get alarmMs(): number | undefined {
    return this.#activation.alarm.atMs;
  }

  // These are getters so that calls can destructure `self`: `({ state, after }) => …`.

  get alarm(): (afterMs: number | undefined) => void {
    return (afterMs) => {
      if (afterMs !== undefined && !(typeof afterMs === "number" && afterMs >= 0 && Number.isFinite(afterMs)))
        throw new InvalidArgumentError(
          "afterMs",
          afterMs,
          "a non-negative number of milliseconds, or undefined",
        );
      const activation = this.#requireOpen("alarm");
      if (afterMs !== undefined && !activation.hasOnAlarm)
        throw new Error(
          `Objects of type "${activation.id.type}" have no onAlarm. Add it to their definition.`,
        );
      activation.alarm.set(afterMs === undefined ? undefined : this.nowMs + afterMs);
    };
  }

  get after(): (effect: (state: never) => void) => void {
    return (effect) => {
      if (typeof effect !== "function") throw new InvalidArgumentError("effect", effect, "a function");
      this.#requireOpen("after");
      this.effects.push(effect);
    };
  }

  get save(): () => Promise<void> {
    return () => {
      const site = this.#core.failures.capture();
      const saved = (async () => this.#requireOpen("save").save())();
      // If the call does not await it, the call's own answer reports the failure.
      saved.catch((error) => site && error instanceof NotSavedError && setStack(error, site));
      return saved;
    };
  }

  get object(): <D extends AnyObjectType>(type: D, key: Key, options?: ObjectCallOptions) => Remote<D> {
    return (type, key, options) => this.#activation.object(this, type, key, options);
  }

  get end(): (options?: EndOptions) => void {
    return (options) => this.#requireOpen("end").end(options?.forget === true);
  }

  /** Runs the call or hook that this `self` belongs to. */
  open(turn: Turn): unknown {
    if (!isForOnStop(turn)) return turn.run(this);
    this.#context = new OnStopContext((isWaiting) => this.#activation.account.markWaiting(isWaiting));
    return this.#context.run(() => turn.run(this));
  }

  /** Invalidates this `self` at the end of its call. */
  close(): void {
    this.#isClosed = true;
    this.#context?.close();
  }

  #requireOpen(part: string): Activation {
    if (!this.#isClosed) return this.#activation;
    throw new Error(
      `self.${part} was used after the call had ended. Call the object again instead. Functions for self.after() are given the saved state.`,
    );
  }
}
