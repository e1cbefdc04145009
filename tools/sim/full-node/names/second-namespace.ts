import type { PlannedOperation } from "../../plans/plan.ts";
import type { SimulationRecorder } from "../simulation-recorder.ts";
import { shouldHandlerThrowOnMessage, type TestApp } from "../test-app.ts";
import type { TestAppRunner } from "../test-app-runner.ts";
import type { ProcessMonitorChecker } from "../watches/process-monitors.ts";

const SECOND_NAMESPACE_NAME = "aside";

/** Runs operations in a second scope that only some nodes open. It reuses some name and group keys of the default scope. */
export class NamespacedOperationRunner {
  readonly #runRecorder: SimulationRecorder;
  readonly #testApps: TestAppRunner;
  readonly #monitorChecker: ProcessMonitorChecker;

  constructor(record: SimulationRecorder, programs: TestAppRunner, monitors: ProcessMonitorChecker) {
    this.#runRecorder = record;
    this.#testApps = programs;
    this.#monitorChecker = monitors;
  }

  run(program: TestApp, { process, as, of }: Extract<PlannedOperation, { kind: "aside" }>): void {
    const { secondNamespace, simulatedNode, node, processes } = program;
    const self = processes[process];
    if (secondNamespace === undefined || self === undefined || self.signal.aborted) return;
    const record = this.#runRecorder;
    const holder = secondNamespace.names.whereis(of)?.pid;
    const { deliveryChecker: delivery, promiseTracker: promises } = this.#testApps;
    switch (as) {
      case "member":
        secondNamespace.groups.join(of, self);
        break;
      case "name":
        promises.trackPromise(simulatedNode, `aside ${of}`, secondNamespace.names.register(of, self));
        break;
      case "speaker": {
        const numbered = delivery.createNextMessage(self.pid);
        if (holder === undefined || holder === self.pid) return;
        const to = { name: of, scope: SECOND_NAMESPACE_NAME };
        if (numbered.number % 2 === 0) {
          node.send(to, numbered, { from: self });
          delivery.expectDelivery(numbered, holder);
          break;
        }
        promises.trackPromise(
          simulatedNode,
          `callAside ${numbered.number} of ${self.pid}`,
          node.call(to, numbered, { from: self }),
          {
            result: () => {
              if (!delivery.wasDelivered(numbered, holder))
                record.reportViolation("a call is answered by its target", `${numbered.number} to ${holder}`);
            },
          },
        );
        break;
      }
      case "caller": {
        const members = secondNamespace.groups.members(of).map(({ pid }) => pid);
        if (members.length === 0 || members.includes(self.pid)) return;
        const numbered = delivery.createNextMessage(self.pid);
        const answers = node.multicall({ group: of, scope: SECOND_NAMESPACE_NAME }, numbered, { from: self });
        promises.trackPromise(simulatedNode, `askAside ${numbered.number} of ${self.pid}`, answers, {
          result: ({ replies, failures }) => {
            const outcomes = [...replies.map(({ pid }) => pid), ...failures.map(({ to }) => to)];
            if (outcomes.length !== members.length || members.some((pid) => !outcomes.includes(pid)))
              record.reportViolation(
                "a multicall has an outcome per target",
                `${outcomes.join()} of ${members.join()}, in a scope`,
              );
            if (shouldHandlerThrowOnMessage(numbered.number) && replies.length > 0)
              record.reportViolation("a call returns its handler's result", `${numbered.number} in a scope`);
          },
        });
        break;
      }
      case "watcher":
        if (holder === undefined) return;
        this.#monitorChecker.trackMonitor(
          program,
          { pid: holder },
          node.monitor({ name: of, scope: SECOND_NAMESPACE_NAME }),
        );
        break;
    }
    record.recordCoverage(`second scope: ${as}`);
  }
}
