import type { Pid } from "../../../src/kernel/ids.ts";
import { Value } from "../../../src/kernel/value.ts";
import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { NodeInput } from "../../../src/machine/types.ts";
import type { Operation } from "../plan.ts";
import type { SimNode } from "./node.ts";
import type { SimulatedCluster } from "./world.ts";

/** Scopes that only some nodes open, keyed by the group that is used in each. */
export const EXTRA_NAMESPACES: ReadonlyMap<string, string> = new Map([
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

  execute(operation: Operation): void {
    const node = this.#cluster.nodeAt(operation.node);
    // A paused node cannot make requests.
    if (node === undefined || !node.isReady || node.isPaused) return;
    switch (operation.kind) {
      case "register":
      case "takeover":
      case "transfer":
        this.#requestNameRegistration(node, operation);
        return;
      case "unregister":
        this.#unregister(node, operation);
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
        const pid = node.pids[operation.process];
        if (pid !== undefined) node.exit(pid, { kind: "normal" });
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
        this.#joinGroupInExtraNamespace(node, operation);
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
    node: SimNode,
    { kind, name, owner, process }: Extract<Operation, { kind: "register" | "takeover" | "transfer" }>,
  ): void {
    const pid = this.#cluster.nodeAt(owner)?.pids[process];
    // In production, a draining node accepts no new work for its own processes.
    if (pid === undefined || (node.isLeaving && owner === node.nodeIndex)) return;
    if (kind === "transfer") {
      this.#submitRequest(node, (request) => ({ kind, request, scope: DEFAULT_SCOPE, name, to: pid }));
      return;
    }
    const takeover = kind === "takeover";
    // Each registration gets unique metadata, so that mixed-up or invented metadata is detected.
    const meta = Value.encode(`given ${this.#cluster.requests.length}`, METADATA_SIZE_LIMIT, "meta");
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

  #unregister(node: SimNode, { name, of }: Extract<Operation, { kind: "unregister" }>): void {
    const pid = of === undefined ? undefined : this.#cluster.nodeAt(of.owner)?.pids[of.process];
    if (of !== undefined && pid === undefined) return;
    this.#submitRequest(node, (request) => ({
      kind: "unregister",
      request,
      scope: DEFAULT_SCOPE,
      name,
      pid,
    }));
  }

  #submitRequest(node: SimNode, make: (request: number) => Extract<NodeInput, { request: number }>): void {
    this.#cluster.requests.push(node.submitRequest(make));
  }

  #joinOrLeaveGroup(node: SimNode, operation: Extract<Operation, { kind: "join" | "leave" }>): void {
    const pids = [operation.process, ...(operation.with ?? [])]
      .map((process) => node.pids[process])
      .filter((pid) => pid !== undefined && node.isRunning(pid)) as Pid[];
    if (pids.length === 0) return;
    const { group } = operation;
    const common = { scope: DEFAULT_SCOPE, group, pids } as const;
    if (operation.kind === "leave") node.feedInput({ kind: "leave", ...common });
    else if (!node.isLeaving) node.feedInput({ kind: "join", ...common, meta: encodeMeta(operation.meta) });
  }

  /** Joins a group in an extra scope, opening the scope first if needed. */
  #joinGroupInExtraNamespace(
    node: SimNode,
    { as, of, process }: Extract<Operation, { kind: "aside" }>,
  ): void {
    const pid = node.pids[process];
    const scope = EXTRA_NAMESPACES.get(of);
    if (as !== "member" || scope === undefined) return;
    if (pid === undefined || !node.isRunning(pid) || node.isLeaving) return;
    if (node.stateMachine.groups(scope) === undefined)
      this.#submitRequest(node, (request) => ({ kind: "openScope", request, scope, resolver: 0 }));
    node.feedInput({ kind: "join", scope, group: of, pids: [pid], meta: undefined });
  }

  #updateGroupMember(node: SimNode, operation: Extract<Operation, { kind: "updateMember" }>): void {
    const pid = node.pids[operation.process];
    const { group } = operation;
    if (pid === undefined || node.stateMachine.groups(DEFAULT_SCOPE)?.has(group, pid) !== true) return;
    const meta = Value.encode(operation.meta, METADATA_SIZE_LIMIT, "meta");
    node.feedInput({ kind: "updateMember", scope: DEFAULT_SCOPE, group, pid, meta });
  }

  #startProcessMonitor(
    node: SimNode,
    operation: Extract<Operation, { kind: "monitor" | "monitorNode" }>,
  ): void {
    const { forMs = 0 } = operation;
    let make: (monitor: number) => NodeInput;
    if (operation.kind === "monitorNode") {
      const watched = this.#cluster.nodeAt(operation.watched)?.id;
      if (watched === undefined) return;
      make = (monitor) => ({ kind: "monitorNode", monitor, node: watched });
    } else {
      const owner = this.#cluster.nodeAt(operation.owner);
      const former = operation.former === true ? owner?.lastExitedPids[operation.process] : undefined;
      const pid = former ?? owner?.pids[operation.process];
      if (pid === undefined) return;
      make = (monitor) => ({ kind: "monitor", monitor, pid });
    }
    const monitor = node.monitor(make);
    if (forMs > 0) this.#cluster.clock.after(forMs, () => node.feedInput({ kind: "demonitor", monitor }));
  }
}

function encodeMeta(given: number | undefined): Value | undefined {
  return given === undefined ? undefined : Value.encode(given, METADATA_SIZE_LIMIT, "meta");
}
