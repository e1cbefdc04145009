import type { NameEvent } from "../../../src/global/types.ts";
import type { Pid } from "../../../src/kernel/ids.ts";
import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import type { World } from "../machine/world.ts";
import { isLosslessPlan } from "../plan-predicates.ts";

/** What callers and watchers of names may rely on. */
export class NameGuaranteesHold implements Invariant {
  readonly #world: World;
  readonly #isCalm: boolean;
  /** Names that only pass from one to the next by being released. */
  readonly #isPlain: (name: string) => boolean;
  readonly #asked = new Map<string, Set<string>>();

  constructor(world: World) {
    this.#world = world;
    this.#isCalm = isLosslessPlan(world.plan);
    const handed = new Set(
      world.plan.operations.flatMap((each) =>
        each.kind === "takeover" || each.kind === "transfer" ? [each.name] : [],
      ),
    );
    this.#isPlain = (name) => !handed.has(name);
  }

  steppedVisibly(node: SimNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    if (
      input.kind === "unregister" ||
      input.kind === "transfer" ||
      (input.kind === "register" && input.takeover)
    )
      this.#note(input.name, input.kind);
    let before: NameEvent | undefined;
    for (const effect of effects) {
      if (effect.kind === "nameEvent") {
        this.#event(node, effect.event);
        before = effect.event;
      }
      if (effect.kind === "answer" && effect.answer.kind === "registration")
        this.#registered(node, effect.answer.registration);
    }
    // A reader of a name that is handed on never finds nobody, unless whom it was handed to is gone already.
    if (this.#isCalm && before?.kind === "unregistered" && this.#isHandedOn(before))
      this.#world.fail(
        "a name that is handed on is never without a holder",
        `${before.registration.name} on ${node.id}`,
      );
  }

  #event(node: SimNode, event: NameEvent): void {
    const world: World = this.#world;
    if (event.kind !== "unregistered" || event.registration.node !== node.id) return;
    const { name, pid } = event.registration;
    switch (event.reason.kind) {
      case "released":
        // Who took it over may have ended by the time that its former holder hears of it.
        if (this.#asked.get(name) === undefined && !this.#gaveUpOn(name))
          world.fail("nobody's name is released unasked", `${name} of ${pid}`);
        if (this.#asked.get(name) === undefined && this.#isCountedOn(name, pid))
          world.fail(
            "nobody's name is released unasked",
            `${name} of ${pid}, which one was told that it has`,
          );
        return;
      case "takenOver":
        return;
      default:
        if (event.reason.kind !== "nameClash" && node.isRunning(pid) && node.processes.get(pid) === undefined)
          world.fail("a name ends with its process", `${name} of ${pid}: ${event.reason.kind}`);
    }
  }

  #registered(node: SimNode, { name, pid }: { readonly name: string; readonly pid: Pid }): void {
    const world: World = this.#world;
    world.mark("a registration");
    if (!this.#isCalm || !this.#isPlain(name)) return;
    // It may have ended before its registration was answered.
    if (!world.allNodes.some((one) => one.isRunning(pid))) return;
    const shown = node.machine.names(DEFAULT_SCOPE)?.whereis(name);
    if (shown !== undefined && shown.pid !== pid)
      world.fail("a caller reads its own writes", `${name} is ${shown.pid} on ${node.id}, registered ${pid}`);
    const holders = world.present.filter(
      (one) => one.machine.names(DEFAULT_SCOPE)?.whereis(name)?.node === one.id,
    );
    if (holders.length > 1)
      world.fail("one of several racers wins", `${name} is held by ${holders.map(({ id }) => id).join()}`);
  }

  /** A registration whose caller was told that it failed is given back, however late. */
  #gaveUpOn(name: string): boolean {
    return this.#world.asked.some(
      ({ node, what, answer }) =>
        what.kind === "register" &&
        what.name === name &&
        (!node.isAlive || answer === "gave up" || answer?.kind === "error"),
    );
  }

  /** Somebody was told that it stands. Where it was in a clash, that may have been an earlier registration. */
  #isCountedOn(name: string, pid: Pid): boolean {
    const { asked, resolverCalls } = this.#world;
    const isAnswered = asked.some(
      ({ node, what, answer }) =>
        what.kind === "register" &&
        what.name === name &&
        what.pid === pid &&
        node.isAlive &&
        answer !== undefined &&
        answer !== "gave up" &&
        answer.kind === "registration",
    );
    return isAnswered && !resolverCalls.some(({ clash }) => clash.name === name);
  }

  #isHandedOn({ reason }: Extract<NameEvent, { kind: "unregistered" }>): boolean {
    return reason.kind === "takenOver" && this.#world.allNodes.some((node) => node.isRunning(reason.by));
  }

  #note(name: string, kind: string): void {
    const kinds = this.#asked.get(name);
    if (kinds === undefined) this.#asked.set(name, new Set([kind]));
    else kinds.add(kind);
  }
}
