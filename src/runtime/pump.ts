import type { Clock, Now } from "../kernel/clock.ts";
import { Alarm } from "./alarm.ts";

interface Tick {
  readonly kind: "tick";
}

/** A pure machine, which knows when it wants to hear that time has passed. */
interface Steppable<Input, Effect> {
  /** On the monotonic clock. Undefined: not until something else happens. */
  readonly deadlineMs: number | undefined;
  step(input: Input | Tick, now: Now): readonly Effect[];
}

/**
 * Feeds a machine, one input at a time, and has the effects of each carried out before the next. Inputs that come up
 * meanwhile stand in line. Code of users never runs in between: it is put off until the line is empty, and so finds that what
 * it does takes effect at once.
 */
export class Pump<Input, Effect> {
  readonly #machine: Steppable<Input, Effect>;
  readonly #clock: Clock;
  readonly #carryOut: (effect: Effect) => void;
  readonly #onBug: (error: unknown, input: Input | Tick) => void;
  readonly #alarm: Alarm;
  #inputs: (Input | Tick)[] = [];
  #afterwards: (() => void)[] = [];
  #steps = 0;
  #running = false;
  #closed = false;

  /** @param onBug told of what no input should be able to bring about; the node goes on with what is next */
  constructor(
    machine: Steppable<Input, Effect>,
    clock: Clock,
    carryOut: (effect: Effect) => void,
    onBug: (error: unknown, input: Input | Tick) => void,
  ) {
    this.#machine = machine;
    this.#clock = clock;
    this.#carryOut = carryOut;
    this.#onBug = onBug;
    this.#alarm = new Alarm(clock, () => this.feed({ kind: "tick" }));
  }

  /** How many steps the machine has made: as long as it stays the same, so do the tables. */
  get steps(): number {
    return this.#steps;
  }

  /** How late a timer has been, at worst. */
  get worstLatenessMs(): number {
    return this.#alarm.worstLatenessMs;
  }

  feed(input: Input | Tick): void {
    if (this.#closed) return;
    if (this.#running) this.#inputs.push(input);
    else this.#run(input);
  }

  /** Runs something of the user's: now, or when the inputs that are in line are done with. It must not throw. */
  afterwards(run: () => void): void {
    this.#afterwards.push(run);
    if (!this.#running) this.#runAfterwards();
  }

  /** Feeds nothing any more. What was put off still runs. */
  close(): void {
    this.#closed = true;
    this.#inputs = [];
    this.#alarm.close();
  }

  #run(first: Input | Tick): void {
    this.#running = true;
    this.#step(first);
    for (let input = this.#inputs.shift(); input !== undefined; input = this.#inputs.shift())
      this.#step(input);
    this.#running = false;
    if (!this.#closed) this.#alarm.set(this.#machine.deadlineMs);
    this.#runAfterwards();
  }

  #step(input: Input | Tick): void {
    this.#steps += 1;
    let effects: readonly Effect[];
    try {
      effects = this.#machine.step(input, this.#clock.now());
    } catch (error) {
      this.#onBug(error, input);
      return;
    }
    for (const effect of effects) {
      try {
        this.#carryOut(effect);
      } catch (error) {
        this.#onBug(error, input);
      }
    }
  }

  #runAfterwards(): void {
    // What these put off in turn is run by the call that they make.
    const afterwards = this.#afterwards;
    if (afterwards.length === 0) return;
    this.#afterwards = [];
    for (const run of afterwards) run();
  }
}
