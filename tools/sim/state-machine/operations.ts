import type { Pid } from "../../../src/kernel/ids.ts";
import { Value } from "../../../src/kernel/values/value.ts";
import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { NodeInput } from "../../../src/machine/types.ts";
import type { PlannedOperation } from "../plans/plan.ts";
import type { SimulatedCluster } from "./cluster.ts";
import type { SimulatedNode } from "./node.ts";

/** Scopes that only some nodes open, keyed by the group that is used in each. */
export const NAMESPACE_BY_PROCESS_GROUP_NAME: ReadonlyMap<string, string> = new Map([
  ["g", "aside"],
  ["h", "further aside"],
]);

const METADATA_SIZE_LIMIT = { name: "metadataBytes", bytes: 8_192 };

/** Executes the operations of a plan. Operations on a node that is not running are skipped. */
export class OperationRunner {
  readonly #cluster: SimulatedCluster;

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  execute(operation: PlannedOperation): void {
    const node = this.#cluster.nodeAtIndex(operation.node);
    node?.betweenJobs(() => this.#execute(node, operation));
  }

  #execute(node: SimulatedNode, operation: PlannedOperation): void {
    // A paused node cannot make requests.
    if (!node.isReady || node.isPaused) return;
    switch (operation.kind) {
      case "register":
      case "takeover":
      case "transfer":
        this.#requestNameRegistration(node, operation);
        return;
      case "unregister":
        this.#unregisterName(node, operation);
        return;
      case "update": {
        const revision = node.stateMachine.names(DEFAULT_SCOPE)?.whereis(operation.name)?.revision;
        if (revision === undefined) return;
        const meta = Value.encode(operation.meta, METADATA_SIZE_LIMIT, "meta");
        const { name } = operation;
        this.#submitRequest(node, (request) => ({
          kind: "updateName",
          request,
          scope: DEFAULT_SCOPE,
          name,
          revision,
          meta,
        }));
        return;
      }
      case "exit": {
        const pid = node.runningPids[operation.process];
        if (pid !== undefined) node.terminateProcess(pid, { kind: "normal" });
        return;
      }
      case "join":
      case "leave":
        this.#joinOrLeaveGroup(node, operation);
        return;
      case "updateMember":
        this.#updateGroupMember(node, operation);
        return;
      case "crowd":
        for (let index = 0; index < operation.groups; index += 1)
          this.#joinOrLeaveGroup(node, { ...operation, kind: "join", group: `crowd ${index}`, meta: 0 });
        return;
      case "monitor":
      case "monitorNode":
        this.#startProcessMonitor(node, operation);
        return;
      case "aside":
        this.#joinNamespacedGroup(node, operation);
        return;
      case "say":
      case "ask":
      case "bulk":
      case "askAll":
      case "await":
      case "waitFor":
      case "pick":
      case "monitorHolder":
      case "look":
      case "publish":
      case "present":
      case "subscribe":
      case "unsubscribe":
      case "broadcast":
        return;
    }
  }

  #requestNameRegistration(
    node: SimulatedNode,
    { kind, name, owner, process }: Extract<PlannedOperation, { kind: "register" | "takeover" | "transfer" }>,
  ): void {
    const pid = this.#cluster.nodeAtIndex(owner)?.runningPids[process];
    // In production, a draining node accepts no new work for its own processes.
    if (pid === undefined || (node.isShuttingDown && owner === node.nodeIndex)) return;
    if (kind === "transfer") {
      this.#submitRequest(node, (request) => ({ kind, request, scope: DEFAULT_SCOPE, name, to: pid }));
      return;
    }
    const takeover = kind === "takeover";
    // Each registration gets unique metadata, so that mixed-up or invented metadata is detected.
    const meta = Value.encode(
      `given ${this.#cluster.allSubmittedRequests.length}`,
      METADATA_SIZE_LIMIT,
      "meta",
    );
    this.#submitRequest(node, (request) => ({
      kind: "register",
      request,
      scope: DEFAULT_SCOPE,
      name,
      pid,
      meta,
      takeover,
      // A resolver is a function and cannot be sent to another node, so only local processes get one.
      resolver: owner === node.nodeIndex && request % 2 === 0 ? request : 0,
    }));
  }

  #unregisterName(
    node: SimulatedNode,
    { name, of }: Extract<PlannedOperation, { kind: "unregister" }>,
  ): void {
    const pid = of === undefined ? undefined : this.#cluster.nodeAtIndex(of.owner)?.runningPids[of.process];
    if (of !== undefined && pid === undefined) return;
    this.#submitRequest(node, (request) => ({
      kind: "unregister",
      request,
      scope: DEFAULT_SCOPE,
      name,
      pid,
    }));
  }

  #submitRequest(
    node: SimulatedNode,
    make: (request: number) => Extract<NodeInput, { request: number }>,
  ): void {
    this.#cluster.allSubmittedRequests.push(node.submitRequest(make));
  }

  #joinOrLeaveGroup(
    node: SimulatedNode,
    operation: Extract<PlannedOperation, { kind: "join" | "leave" }>,
  ): void {
    const pids = [operation.process, ...(operation.with ?? [])]
      .map((process) => node.runningPids[process])
      .filter((pid) => pid !== undefined && node.isProcessRunning(pid)) as Pid[];
    if (pids.length === 0) return;
    const { group } = operation;
    const common = { scope: DEFAULT_SCOPE, group, pids } as const;
    if (operation.kind === "leave") node.enqueueInput({ kind: "leave", ...common });
    else if (!node.isShuttingDown)
      node.enqueueInput({ kind: "join", ...common, meta: encodeMetadata(operation.meta) });
  }

  /** Joins a group in an extra scope, opening the scope first if needed. */
  #joinNamespacedGroup(
    node: SimulatedNode,
    { as, of, process }: Extract<PlannedOperation, { kind: "aside" }>,
  ): void {
    const pid = node.runningPids[process];
    const scope = NAMESPACE_BY_PROCESS_GROUP_NAME.get(of);
    if (as !== "member" || scope === undefined) return;
    if (pid === undefined || !node.isProcessRunning(pid) || node.isShuttingDown) return;
    if (node.stateMachine.groups(scope) === undefined)
      this.#submitRequest(node, (request) => ({ kind: "openScope", request, scope, resolver: 0 }));
    node.enqueueInput({ kind: "join", scope, group: of, pids: [pid], meta: undefined });
  }

  #updateGroupMember(
    node: SimulatedNode,
    operation: Extract<PlannedOperation, { kind: "updateMember" }>,
  ): void {
    const pid = node.runningPids[operation.process];
    const { group } = operation;
    if (pid === undefined || node.stateMachine.groups(DEFAULT_SCOPE)?.has(group, pid) !== true) return;
    const meta = Value.encode(operation.meta, METADATA_SIZE_LIMIT, "meta");
    node.enqueueInput({ kind: "updateMember", scope: DEFAULT_SCOPE, group, pid, meta });
  }

  #startProcessMonitor(
    node: SimulatedNode,
    operation: Extract<PlannedOperation, { kind: "monitor" | "monitorNode" }>,
  ): void {
    const { forMs = 0 } = operation;
    let make: (monitor: number) => NodeInput;
    if (operation.kind === "monitorNode") {
      const watched = this.#cluster.nodeAtIndex(operation.watched)?.id;
      if (watched === undefined) return;
      make = (monitor) => ({ kind: "monitorNode", monitor, node: watched });
    } else {
      const owner = this.#cluster.nodeAtIndex(operation.owner);
      const former =
        operation.former === true ? owner?.lastExitedPidByProcessIndex[operation.process] : undefined;
      const pid = former ?? owner?.runningPids[operation.process];
      if (pid === undefined) return;
      make = (monitor) => ({ kind: "monitor", monitor, pid });
    }
    const monitor = node.startMonitor(make);
    if (forMs > 0) this.#cluster.clock.after(forMs, () => node.enqueueInput({ kind: "demonitor", monitor }));
  }
}

function encodeMetadata(given: number | undefined): Value | undefined {
  return given === undefined ? undefined : Value.encode(given, METADATA_SIZE_LIMIT, "meta");
}
