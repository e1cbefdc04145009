import { TimeoutError } from "../../../src/kernel/errors.ts";
import { nodeOfPid, type Pid } from "../../../src/kernel/ids.ts";
import type { Operation } from "../plan.ts";
import { failsAt, type Program } from "./program.ts";
import type { Programs } from "./programs.ts";
import type { RunRecord } from "./record.ts";
import type { Said } from "./said.ts";

type Of<K extends Operation["kind"]> = Extract<Operation, { kind: K }>;

/** Runs and checks the messaging operations: send, call, publish and multicall. */
export class Speech {
  readonly #record: RunRecord;
  readonly #programs: Programs;

  constructor(record: RunRecord, programs: Programs) {
    this.#record = record;
    this.#programs = programs;
  }

  say(program: Program, { process, how, to }: Of<"say">): void {
    const { mail, promises } = this.#programs;
    const { node, member } = program;
    const from = program.processes[process]?.pid;
    if (from === undefined) return;
    const pid =
      "name" in to
        ? node.names.whereis(to.name)?.pid
        : this.#programs.at(to.owner)?.processes[to.process]?.pid;
    if (pid === undefined || pid === from) return;
    const said = mail.next(from);
    mail.sayFrom(said, node.groups.groupsOf(from));
    const address = "name" in to ? to : pid;
    if (how === "send") {
      this.#record.observe(from, `sends ${said.number} to ${pid}`, "input");
      this.#try(() => node.send(address, said, { from })) && this.#expect(program, said, pid);
      return;
    }
    promises.watch(member, `call ${said.number} of ${from}`, node.call(address, said, { from }), {
      result: (value) => {
        if (value !== said.number || failsAt(said.number))
          this.#record.fail("a call is answered by what its handler returned", `${said.number}: ${value}`);
        this.#record.mark("a call is answered");
      },
      error: ({ code, message }) => {
        if (code === "CALL_FAILED" && !failsAt(said.number))
          this.#record.fail("a call fails only where its handler does", `${said.number}: ${message}`);
      },
    });
  }

  publish(program: Program, { process, group }: Of<"publish">): void {
    const { node } = program;
    const from = program.processes[process]?.pid;
    if (from === undefined) return;
    const said = this.#programs.mail.next(from);
    this.#programs.mail.sayFrom(said, node.groups.groupsOf(from));
    const all = node.groups.members(group).map(({ pid }) => pid);
    const except = said.number % 5 === 2 ? all[said.number % all.length] : undefined;
    const only = said.number % 5 === 4 ? "local" : undefined;
    const isMeant = (pid: Pid): boolean =>
      pid !== except && (only === undefined || nodeOfPid(pid) === node.id);
    const members = all.filter(isMeant);
    this.#record.observe(from, `publishes ${said.number} to ${group}: ${members.join()}`, "input");
    let count = 0;
    if (!this.#try(() => (count = node.groups.publish(group, said, { from, except, only })))) return;
    for (const pid of all) if (!isMeant(pid)) this.#programs.mail.spare(said, pid);
    if (count !== members.length)
      this.#record.fail("a publish is for every member", `${count} of ${members.length} in ${group}`);
    for (const pid of members) this.#expect(program, said, pid, group);
    if (count > 1) this.#record.mark("a publish to several");
  }

  /** Calls all members of a group, and checks that each has its own reply or failure. */
  askAll({ node, member, processes }: Program, { process, group }: Of<"askAll">): void {
    const from = processes[process]?.pid;
    if (from === undefined) return;
    const said = this.#programs.mail.next(from);
    const members = node.groups.members(group).map(({ pid }) => pid);
    // A process that calls its own group would deadlock.
    if (members.includes(from)) return;
    this.#programs.promises.watch(
      member,
      `askAll ${said.number} of ${from}`,
      node.multicall<number>({ group }, said, { from }),
      {
        result: ({ replies, failures }) => {
          const outcomes = [...replies.map(({ pid }) => pid), ...failures.map(({ to }) => to)];
          if (outcomes.length !== members.length || members.some((pid) => !outcomes.includes(pid)))
            this.#record.fail(
              "everybody who is called has an outcome",
              `${outcomes.join()} of ${members.join()}`,
            );
          if (replies.some(({ value }) => value !== said.number || failsAt(said.number)))
            this.#record.fail(
              "a call is answered by what its handler returned",
              `${said.number} in ${group}`,
            );
          if (replies.length > 1) this.#record.mark("several answer one call");
        },
      },
    );
  }

  /** Calls a list of pids, and checks that running processes reply and exited ones fail, each under its own address. */
  askThese({ node, member, processes }: Program, { process, to }: Of<"askThese">): void {
    const from = processes[process]?.pid;
    const addresses = to.flatMap(({ former, owner, process: index }) => {
      const program = this.#programs.at(owner);
      const pid =
        program && (former ? this.#programs.formerOf(program, index) : program.processes[index]?.pid);
      return pid === undefined || pid === from ? [] : [pid];
    });
    if (from === undefined || new Set(addresses).size !== addresses.length) return;
    const { mail, promises } = this.#programs;
    const said = mail.next(from);
    const { nowMs } = this.#record.world;
    const wasRunning = new Set(addresses.filter((pid) => this.#programs.isRunning(pid)));
    promises.watch(
      member,
      `askThese ${said.number} of ${from}`,
      node.multicall<number>(addresses, said, { from }),
      {
        result: ({ replies, failures }) => {
          const failed = failures.map((failure) => failure.to);
          const outcomes = [...replies.map(({ pid }) => pid), ...failed];
          if (outcomes.toSorted().join() !== addresses.toSorted().join())
            this.#record.fail(
              "everybody who is called has an outcome",
              `${outcomes.join()} of ${addresses.join()}`,
            );
          if (replies.length > 0 && failures.length > 0) this.#record.mark("some answer and some cannot");
          for (const pid of addresses) {
            const timeout = failures.find((failure) => failure.to === pid)?.error;
            const mayFail =
              (timeout instanceof TimeoutError &&
                this.#programs.asks.wasKeptBusy(pid, nowMs, timeout.timeoutMs)) ||
              failsAt(said.number) ||
              !this.#programs.isRunning(pid) ||
              mail.isExcused(node.id, nodeOfPid(pid), nowMs) ||
              // A reply is lost while the caller is disconnected.
              this.#record.wasDisturbed(nowMs, this.#record.world.nowMs, [member.name]);
            if (failed.includes(pid) ? !mayFail : !wasRunning.has(pid))
              this.#record.fail("who runs answers, and nobody else", `${pid} to ${said.number} of ${from}`);
          }
        },
      },
    );
  }

  /** Expects delivery only if the receiver's node is known. A message to an unknown node may be dropped. */
  #expect({ node }: Program, said: Said, to: Pid, group?: string): void {
    if (node.nodes().some(({ id }) => id === nodeOfPid(to))) this.#programs.mail.expect(said, to, group);
  }

  #try(run: () => void): boolean {
    try {
      run();
      return true;
    } catch (error) {
      this.#record.fail("a send is taken", String(error));
      return false;
    }
  }
}
