import type { Operation } from "../plan.ts";
import type { ProcessMonitorChecker } from "./monitors.ts";
import { type SimulatedProgram, shouldHandlerThrowOnMessage } from "./simulated-program.ts";
import type { SimulatedApplications } from "./simulated-programs.ts";
import type { SimulationRecord } from "./simulation-record.ts";

const SECOND_NAMESPACE_NAME = "aside";

/** Runs operations in a second scope that only some nodes open. It reuses some name and group keys of the default scope. */
export class SecondNamespaceOperations {
  readonly #simulationRecord: SimulationRecord;
  readonly #simulatedApplications: SimulatedApplications;
  readonly #monitorChecker: ProcessMonitorChecker;

  constructor(record: SimulationRecord, programs: SimulatedApplications, monitors: ProcessMonitorChecker) {
    this.#simulationRecord = record;
    this.#simulatedApplications = programs;
    this.#monitorChecker = monitors;
  }

  run(program: SimulatedProgram, { process, as, of }: Extract<Operation, { kind: "aside" }>): void {
    const { secondScope, member, node, processes } = program;
    const self = processes[process];
    if (secondScope === undefined || self === undefined || self.signal.aborted) return;
    const record = this.#simulationRecord;
    const holder = secondScope.names.whereis(of)?.pid;
    const { deliveryChecker: delivery, promiseTracker: promises } = this.#simulatedApplications;
    switch (as) {
      case "member":
        secondScope.groups.join(of, self);
        break;
      case "name":
        promises.trackPromise(member, `aside ${of}`, secondScope.names.register(of, self));
        break;
      case "speaker": {
        const numbered = delivery.nextMessage(self.pid);
        if (holder === undefined || holder === self.pid) return;
        const to = { name: of, scope: SECOND_NAMESPACE_NAME };
        if (numbered.number % 2 === 0) {
          node.send(to, numbered, { from: self });
          delivery.expectDelivery(numbered, holder);
          break;
        }
        promises.trackPromise(
          member,
          `callAside ${numbered.number} of ${self.pid}`,
          node.call(to, numbered, { from: self }),
          {
            result: () => {
              if (!delivery.wasDelivered(numbered, holder))
                record.fail("a call is answered by its target", `${numbered.number} to ${holder}`);
            },
          },
        );
        break;
      }
      case "caller": {
        const members = secondScope.groups.members(of).map(({ pid }) => pid);
        if (members.length === 0 || members.includes(self.pid)) return;
        const numbered = delivery.nextMessage(self.pid);
        const answers = node.multicall({ group: of, scope: SECOND_NAMESPACE_NAME }, numbered, { from: self });
        promises.trackPromise(member, `askAside ${numbered.number} of ${self.pid}`, answers, {
          result: ({ replies, failures }) => {
            const outcomes = [...replies.map(({ pid }) => pid), ...failures.map(({ to }) => to)];
            if (outcomes.length !== members.length || members.some((pid) => !outcomes.includes(pid)))
              record.fail(
                "a multicall has an outcome per target",
                `${outcomes.join()} of ${members.join()}, in a scope`,
              );
            if (shouldHandlerThrowOnMessage(numbered.number) && replies.length > 0)
              record.fail("a call returns its handler's result", `${numbered.number} in a scope`);
          },
        });
        break;
      }
      case "watcher":
        if (holder === undefined) return;
        this.#monitorChecker.watch(
          program,
          { pid: holder },
          node.monitor({ name: of, scope: SECOND_NAMESPACE_NAME }),
        );
        break;
    }
    record.recordCoverage(`second scope: ${as}`);
  }
}
