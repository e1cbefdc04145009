import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { objectNamed } from "../../../src/features/objects/define.ts";
import type { Remote } from "../../../src/features/objects/types.ts";
import { CallCircleError, CallFailedError, type Outcome, RollcallError } from "../../../src/kernel/errors.ts";
import { stackOf } from "./context.ts";
import { LIST, type ListType } from "./definition.ts";
import type { Entry } from "./history.ts";
import { lock } from "./locks.ts";
import { isGentle, keysOf, type ObjectOperation } from "./plan.ts";
import { CIRCLES, NO_SURPRISE, NOT_HELD_UP, SLOW_STORE, SMOOTH } from "./rules.ts";
import type { ObjectWorld } from "./world.ts";

export const CALL_MS = 20_000;
/** An object without other work answers within this time, also while it moves. */
const PROMPT_MS = 3_000;

type Add = Extract<ObjectOperation, { kind: "add" }>;

/** Carries out what a plan says that programs ask objects for, and notes what they are told. */
export class ObjectOperations {
  readonly #world: ObjectWorld;
  /** Objects that may have to wait for a call that takes time. */
  readonly #busy: ReadonlySet<string>;
  /** Whether a drain may end calls that still run. */
  readonly #cutsCalls: boolean;
  #asked = 0;

  constructor(world: ObjectWorld) {
    this.#world = world;
    const { faults, operations } = world.plan;
    const slow = operations.filter((each) => each.kind === "ask" || (each.kind === "add" && each.workMs > 0));
    this.#busy = new Set(slow.flatMap(keysOf));
    this.#cutsCalls = faults.some((fault) => "deadlineMs" in fault);
  }

  async carryOut(operation: ObjectOperation): Promise<void> {
    const member = this.#world.nodes.at(`n${operation.node}`);
    const node = this.#nodeAt(operation.node);
    if (member === undefined || node === undefined) return;
    if (operation.kind === "lock") return void lock(this.#world, member, operation);
    if (operation.kind === "resign") return this.#world.singletons?.leaveAndJoin(member);
    if (operation.kind === "note") return void this.#world.singletons?.call(member, `at ${operation.atMs}`);
    const { key } = operation;
    this.#asked += 1;
    const text = `${key}:${this.#asked}`;
    switch (operation.kind) {
      case "read":
        return this.#read(node, key);
      case "patient":
        return this.#readPatiently(node, key);
      case "add": {
        const { again } = operation;
        if (again !== undefined)
          this.#world.nodes.clock.after(again.afterMs, () => {
            const other = this.#nodeAt(again.node);
            if (other !== undefined) void this.#add(other, operation, text);
          });
        return this.#add(node, operation, text);
      }
      case "alarm": {
        const entry = this.#world.history.ask({ key, text, caller: node.id, named: false, isAlarm: true });
        return this.#end(entry, node, listAt(node, key).ring(text, operation.afterMs, operation.afterSave));
      }
      case "postpone":
        return this.#postpone(node, key, operation.afterMs);
      case "ask": {
        const path = [key, ...operation.others];
        const last = path.at(-1) ?? key;
        const entry = this.#world.history.ask({
          key: last,
          text: text.replace(/^\w+/, last),
          caller: node.id,
          named: false,
          isAlarm: false,
          isNested: true,
        });
        const isCircle = new Set(path).size < path.length;
        return this.#end(entry, node, listAt(node, key).ask(operation.others, entry.text), isCircle);
      }
    }
  }

  #nodeAt(place: number): ClusterNode | undefined {
    const member = this.#world.nodes.at(`n${place}`);
    return member?.state === "running" ? member.node : undefined;
  }

  #add(node: ClusterNode, { key, last, named, workMs }: Add, text: string): Promise<void> {
    const entry = this.#world.history.ask({ key, text, caller: node.id, named, isAlarm: false });
    // In memory nothing is left of what has ended.
    const isKept = this.#world.plan.variant === "memory" && last === "end";
    const list = listAt(node, key, named ? text : undefined);
    return this.#end(entry, node, list.add(text, workMs, isKept ? "return" : last));
  }

  async #end(entry: Entry, node: ClusterNode, call: Promise<unknown>, isCircle = false): Promise<void> {
    const { history, isGentle, marks, nodes } = this.#world;
    const { text } = entry;
    const isBusy = this.#busy.has(entry.key);
    const beganMs = nodes.nowMs;
    try {
      await call;
      if (isGentle && !isBusy && nodes.nowMs - beganMs > PROMPT_MS)
        this.#world.fail(NOT_HELD_UP, `${text} took ${Math.round(nodes.nowMs - beganMs)} ms`);
      if (isCircle)
        this.#world.fail(CIRCLES, `${text} came back to an object that waited for it, and was answered`);
      if (entry.answers.has("done")) marks.add("a named call was answered before");
      history.answered(entry, "done");
      this.#world.see(node.name, `is told that ${text} is done`);
    } catch (error) {
      // What an object's call says of itself says nothing of those that it called.
      const outcome = entry.isNested ? "unknown" : outcomeOf(error);
      history.answered(entry, outcome);
      this.#world.see(node.name, `is told that ${text} failed (${outcome}): ${String(error)}`);
      if (error instanceof RollcallError) marks.add(`${error.code}, ${error.outcome}`);
      const isForeseen = error instanceof RollcallError && error.outcome !== undefined;
      if (!isForeseen && !isClosed(error)) this.#world.fail(NO_SURPRISE, `${text}: ${stackOf(error)}`);
      if (isGentle && !(isBusy && this.#cutsCalls) && !(error instanceof CallFailedError) && !isClosed(error))
        this.#world.fail(SMOOTH, `${text}: ${stackOf(error)}`);
      if (isCircle && isCircleError(error)) marks.add("a circle");
    }
  }

  async #postpone(node: ClusterNode, key: string, afterMs: number): Promise<void> {
    try {
      if (await listAt(node, key).postpone(afterMs)) this.#world.marks.add("an alarm is put off");
    } catch (error) {
      if (!(error instanceof RollcallError)) this.#world.fail(NO_SURPRISE, stackOf(error));
    }
  }

  /** The first try times out, and the second has time enough. */
  async #readPatiently(node: ClusterNode, key: string): Promise<void> {
    const { faults, operations } = this.#world.plan;
    const isOnlySlow =
      faults.every((fault) => fault.kind === "store" && fault.what === "crawl") &&
      isGentle({ faults: [], operations });
    try {
      await listAt(node, key).entries();
      this.#world.marks.add("a slow store answers");
    } catch (error) {
      if (isOnlySlow) this.#world.fail(SLOW_STORE, `${key}: ${String(error)}`);
    }
  }

  async #read(node: ClusterNode, key: string): Promise<void> {
    const { history } = this.#world;
    const known = history.known(key);
    try {
      const entries = await listAt(node, key).entries();
      this.#world.see(node.name, `reads ${key}: ${entries.join(" ")}`);
      history.read(key, entries, known);
      this.#world.marks.add("a read");
    } catch (error) {
      if (!(error instanceof RollcallError)) this.#world.fail(NO_SURPRISE, stackOf(error));
    }
  }
}

export function listAt(node: ClusterNode, key: string, id?: string): Remote<ListType> {
  return node.object(objectNamed<ListType>(LIST), key, { timeoutMs: CALL_MS, id });
}

function outcomeOf(error: unknown): Outcome {
  return error instanceof RollcallError ? (error.outcome ?? "unknown") : "unknown";
}

/** The caller has stopped. */
function isClosed(error: unknown): boolean {
  return error instanceof RollcallError && error.code === "BUS_CLOSED";
}

/** Refused to the object that asked, and told by it to whoever asked that. */
function isCircleError(error: unknown): boolean {
  for (let cause = error; cause instanceof Error; cause = cause.cause)
    if (cause instanceof CallCircleError || cause.name === "CallCircleError") return true;
  return error instanceof CallFailedError && String(error.message).includes("wait for itself");
}
