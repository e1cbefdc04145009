import { LimitExceededError } from "../../../src/kernel/errors.ts";
import { nodeOfPid } from "../../../src/kernel/ids.ts";
import type { Registration } from "../../../src/resolve/types.ts";
import type { Operation } from "../plan.ts";
import { Asides } from "./asides.ts";
import { Claims } from "./claims.ts";
import { Lookups } from "./lookups.ts";
import { Monitors } from "./monitors.ts";
import { startNamesake } from "./namesakes.ts";
import { Onlookers } from "./onlookers.ts";
import { Presences } from "./presences.ts";
import type { Program } from "./program.ts";
import type { Programs } from "./programs.ts";
import { placeOf, type RunRecord } from "./record.ts";
import { useUp } from "./refusals.ts";
import { Settling } from "./settling.ts";
import { Speech } from "./speech.ts";
import { Updates } from "./updates.ts";
import { Workers } from "./workers.ts";

type Of<K extends Operation["kind"]> = Extract<Operation, { kind: K }>;

/** Runs the plan's operations through the public API. Skips operations whose node is not running. */
export class Operations {
  readonly #record: RunRecord;
  readonly #programs: Programs;
  readonly #monitors: Monitors;
  readonly #speech: Speech;
  readonly #settling: Settling;
  readonly #lookups: Lookups;
  readonly #onlookers: Onlookers;
  readonly #asides: Asides;
  readonly #updates: Updates;
  readonly #workers: Workers;
  readonly #presences: Presences;
  readonly #claims: Claims;
  /** The kinds of requests that were made for a name. */
  readonly #asked = new Map<string, Set<string>>();

  constructor(record: RunRecord, programs: Programs) {
    this.#record = record;
    this.#programs = programs;
    this.#monitors = new Monitors(record, programs);
    this.#speech = new Speech(record, programs);
    this.#settling = new Settling(record, programs);
    this.#lookups = new Lookups(record, programs);
    this.#onlookers = new Onlookers(record, programs.ends);
    this.#asides = new Asides(record, programs, this.#monitors);
    this.#updates = new Updates(record);
    this.#claims = new Claims(record, programs);
    this.#presences = new Presences(record, programs);
    this.#workers = new Workers(record, programs, this.#monitors);
  }

  carryOut(operation: Operation): void {
    const program = this.#programs.at(operation.node);
    // A paused node runs no operations.
    if (program === undefined || program.member.clock.isPaused) return;
    const times = "times" in operation ? operation.times : 1;
    for (let count = 0; count < times; count += 1) this.#carryOut(program, operation);
  }

  #carryOut(program: Program, operation: Operation): void {
    switch (operation.kind) {
      case "register":
      case "takeover":
      case "transfer":
      case "unregister":
      case "update":
        this.#name(program, operation);
        return;
      case "exit":
        this.#programs.exit(program, operation.process);
        return;
      case "join":
      case "leave":
        this.#joinOrLeave(program, operation);
        return;
      case "crowd":
        for (let index = 0; index < operation.groups; index += 1)
          this.#joinOrLeave(program, { ...operation, kind: "join", group: `crowd ${index}`, meta: 0 });
        return;
      case "updateMember":
        this.#updateMember(program, operation);
        return;
      case "monitor":
      case "monitorNode":
      case "monitorHolder":
        this.#monitors.begin(program, operation);
        return;
      case "say":
        this.#speech.say(program, operation);
        return;
      case "ask":
        this.#programs.asks.ask(program, operation);
        return;
      case "askAll":
        this.#speech.askAll(program, operation);
        return;
      case "await":
        this.#settling.begin(program, operation);
        return;
      case "waitFor":
        this.#lookups.waitFor(program, operation);
        return;
      case "pick":
        this.#lookups.pick(program, operation);
        return;
      case "look":
        this.#onlookers.begin(program, operation);
        return;
      case "aside":
        this.#asides.carryOut(program, operation);
        return;
      case "bulk":
        this.#bulk(program, operation);
        return;
      case "present":
      case "subscribe":
      case "unsubscribe":
      case "broadcast":
        this.#inTopic(program, operation);
        return;
      case "publish":
        this.#speech.publish(program, operation);
        return;
      default:
        this.#pursue(program, operation);
    }
  }

  /** Runs the operations that exercise rarely used options. */
  #pursue(program: Program, operation: Of<"namesake" | "useUp" | "work" | "claim" | "askThese">): void {
    switch (operation.kind) {
      case "namesake":
        startNamesake(this.#record, program);
        return;
      case "useUp":
        // Only odd-numbered nodes have limits low enough to exhaust.
        if (placeOf(program.member.name) % 2 === 1) useUp(this.#record, program);
        return;
      case "work":
        this.#workers.begin(program, operation);
        return;
      case "claim":
        this.#claims.begin(program, operation);
        return;
      case "askThese":
        this.#speech.askThese(program, operation);
        return;
    }
  }

  #inTopic(program: Program, operation: Of<"present" | "subscribe" | "unsubscribe" | "broadcast">): void {
    const { topics } = this.#programs;
    switch (operation.kind) {
      case "present":
        this.#presences.carryOut(program, operation);
        return;
      case "subscribe":
        topics.subscribe(program, operation);
        return;
      case "unsubscribe":
        topics.unsubscribe(program, operation);
        return;
      case "broadcast": {
        const to = operation.to === undefined ? undefined : this.#programs.at(operation.to)?.node.id;
        topics.broadcast(program, operation, to);
        return;
      }
    }
  }

  /** Runs the final checks on monitors, watches, updates, workers and claims, once the cluster is quiescent. */
  atRest(): void {
    this.#monitors.atRest();
    this.#onlookers.atRest(this.#programs.all);
    for (const { hearsay } of this.#programs.all) hearsay.atRest();
    this.#updates.atRest(this.#programs.all);
    this.#workers.atRest();
    this.#claims.atRest();
  }

  #name(
    { node, member }: Program,
    operation: Of<"register" | "takeover" | "transfer" | "unregister" | "update">,
  ): void {
    const { promises } = this.#programs;
    const { kind, name } = operation;
    const { names } = node;
    const what = `${kind} ${name}`;
    this.#note(name, kind);
    if (kind === "unregister") {
      const { of } = operation;
      const only = of && this.#programs.at(of.owner)?.processes[of.process]?.pid;
      if (of !== undefined && only === undefined) return;
      const released = this.#settling.releases(member, names.whereis(name));
      const isDone = names.unregister(name, { pid: only });
      promises.watch(member, only === undefined ? what : `${what} of ${only}`, isDone, { result: released });
      return;
    }
    if (kind === "update") {
      promises.watch(member, what, ...this.#updates.update(names, name));
      return;
    }
    const pid = this.#programs.at(operation.owner)?.processes[operation.process]?.pid;
    if (pid === undefined) return;
    const asked = `${what} ${pid}`;
    const { isDone, resolve } = this.#programs.judge.choose(member, name, pid, kind);
    const result = (registration: Registration): void => {
      isDone();
      if (registration.name !== name || registration.pid !== pid)
        this.#record.fail("a registration is what was asked for", `${asked}: ${registration.pid}`);
      this.#record.mark(`done: ${kind}`);
      if (nodeOfPid(pid) !== node.id) {
        this.#record.mark(`${kind} for a process of another node`);
        this.#settling.registeredElsewhere(member, registration);
      }
      // The name may have been granted while its node was stopping.
      if (member.state !== "running") return;
      // The process may have exited before its registration was answered.
      if (!this.#programs.isRunning(pid)) return;
      const seen = names.whereis(name)?.pid;
      if (this.#record.isCalm && this.#isPlain(name) && seen !== undefined && seen !== pid)
        this.#record.fail(
          "a caller reads its own writes",
          `${name} is ${seen} on ${member.name}, not ${pid}`,
        );
    };
    if (kind === "transfer") promises.watch(member, asked, names.transfer(name, pid), { result });
    else if (kind === "takeover")
      promises.watch(member, asked, names.reregister(name, pid, { resolve }), { result });
    else promises.watch(member, asked, names.register(name, pid, { resolve }), { result });
  }

  #joinOrLeave({ node, member, processes }: Program, operation: Of<"join" | "leave">): void {
    const process = processes[operation.process];
    if (process === undefined || process.signal.aborted) return;
    const { group } = operation;
    const others = (operation.with ?? []).map((number) => processes[number]);
    const all = [process, ...others.filter((each) => each?.signal.aborted === false)] as (typeof process)[];
    const joins = () => node.groups.localMembers(group).find(({ pid }) => pid === process.pid)?.joins ?? 0;
    const before = joins();
    const times = all.filter((each) => each === process).length;
    if (operation.kind === "join") node.groups.join(group, all, { meta: operation.meta });
    else {
      node.groups.leave(group, all);
      for (const each of all) this.#programs.mail.left(group, each.pid);
    }
    const expected = operation.kind === "join" ? before + times : Math.max(0, before - times);
    this.#record.observe(member.name, `${operation.kind} ${group}: ${expected}`);
    if (expected > 1) this.#record.mark("a process joined a group more than once");
    if (joins() !== expected)
      this.#record.fail("joins are counted", `${group} ${process.pid}: ${joins()}, in truth ${expected}`);
  }

  /** Writes an entry with large metadata. It must either replicate to all nodes or be rejected at once. */
  #bulk({ node, member, processes }: Program, { process, as, of, bytes }: Of<"bulk">): void {
    const holder = processes[process];
    if (holder === undefined || holder.signal.aborted) return;
    const meta = "m".repeat(bytes);
    if (as === "name") {
      this.#programs.promises.watch(member, `bulk ${of}`, node.names.register(of, holder, { meta }));
      return;
    }
    try {
      node.groups.join(of, holder, { meta });
      this.#record.mark("done: bulk");
    } catch (error) {
      if (!(error instanceof LimitExceededError)) throw error;
      this.#record.mark("bulk fails: LIMIT_EXCEEDED");
    }
  }

  #updateMember({ node, processes }: Program, { group, process, meta }: Of<"updateMember">): void {
    const pid = processes[process]?.pid;
    const member = node.groups.localMembers(group).find((each) => each.pid === pid);
    if (member !== undefined) node.groups.update(group, member.pid, () => meta);
  }

  #note(name: string, kind: string): void {
    const kinds = this.#asked.get(name);
    if (kinds === undefined) this.#asked.set(name, new Set([kind]));
    else kinds.add(kind);
  }

  #isPlain(name: string): boolean {
    return [...(this.#asked.get(name) ?? [])].every((kind) => kind === "register");
  }
}
