import type { Operation } from "../plan.ts";
import type { Monitors } from "./monitors.ts";
import { failsAt, type Program } from "./program.ts";
import type { Programs } from "./programs.ts";
import type { RunRecord } from "./record.ts";

const SCOPE = "aside";

/** Runs operations in a second scope that only some nodes open. It reuses some name and group keys of the default scope. */
export class Asides {
  readonly #record: RunRecord;
  readonly #programs: Programs;
  readonly #monitors: Monitors;

  constructor(record: RunRecord, programs: Programs, monitors: Monitors) {
    this.#record = record;
    this.#programs = programs;
    this.#monitors = monitors;
  }

  carryOut(program: Program, { process, as, of }: Extract<Operation, { kind: "aside" }>): void {
    const { aside, member, node, processes } = program;
    const self = processes[process];
    if (aside === undefined || self === undefined || self.signal.aborted) return;
    const holder = aside.names.whereis(of)?.pid;
    const { mail, promises } = this.#programs;
    switch (as) {
      case "member":
        aside.groups.join(of, self);
        break;
      case "name":
        promises.watch(member, `aside ${of}`, aside.names.register(of, self));
        break;
      case "speaker": {
        const said = mail.next(self.pid);
        if (holder === undefined || holder === self.pid) return;
        const to = { name: of, scope: SCOPE };
        if (said.number % 2 === 0) {
          node.send(to, said, { from: self });
          mail.expect(said, holder);
          break;
        }
        promises.watch(
          member,
          `callAside ${said.number} of ${self.pid}`,
          node.call(to, said, { from: self }),
          {
            result: () => {
              if (!mail.hasHeard(said, holder))
                this.#record.fail("a call is answered by whom it was for", `${said.number} to ${holder}`);
            },
          },
        );
        break;
      }
      case "caller": {
        const members = aside.groups.members(of).map(({ pid }) => pid);
        if (members.length === 0 || members.includes(self.pid)) return;
        const said = mail.next(self.pid);
        const answers = node.multicall({ group: of, scope: SCOPE }, said, { from: self });
        promises.watch(member, `askAside ${said.number} of ${self.pid}`, answers, {
          result: ({ replies, failures }) => {
            const outcomes = [...replies.map(({ pid }) => pid), ...failures.map(({ to }) => to)];
            if (outcomes.length !== members.length || members.some((pid) => !outcomes.includes(pid)))
              this.#record.fail(
                "everybody who is called has an outcome",
                `${outcomes.join()} of ${members.join()}, in a scope`,
              );
            if (failsAt(said.number) && replies.length > 0)
              this.#record.fail(
                "a call is answered by what its handler returned",
                `${said.number} in a scope`,
              );
          },
        });
        break;
      }
      case "watcher":
        if (holder === undefined) return;
        this.#monitors.watch(program, { pid: holder }, node.monitor({ name: of, scope: SCOPE }));
        break;
    }
    this.#record.mark(`aside: ${as}`);
  }
}
