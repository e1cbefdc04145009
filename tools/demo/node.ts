import {
  type ClusterNode,
  type Contender,
  type ExitReason,
  embeddedBus,
  keepBy,
  NameTakenError,
  type NodeId,
  natsBus,
  type Resolver,
  RollcallError,
  startNode,
} from "../../src/index.ts";
import { nameOfNode } from "../../src/kernel/ids.ts";
import { realClock } from "../../src/kernel/time/real-clock.ts";
import { createPartitionableBus, type PartitionableBus } from "./partitionable-bus.ts";
import type {
  CommandArgs,
  CommandKind,
  CommandRequest,
  CommandResult,
  MessageToParent,
  NodeStartupConfig,
  ObservedClusterState,
  ObservedEvent,
  ServiceReply,
} from "./protocol.ts";

/*
 * One demo node, in a child process. It executes the parent's requests through Rollcall's public API, and reports the
 * events that it observes.
 */

/** A service's metadata: the number of calls that it has answered. */
interface ServiceMetadata {
  readonly orders: number;
}

type CommandHandlers = {
  readonly [K in CommandKind]: (args: CommandArgs<K>) => Promise<CommandResult<K>> | CommandResult<K>;
};

function sendToParent(nodeMessage: MessageToParent): void {
  // The IPC channel closes when the parent dies. This process then exits too.
  if (process.connected) process.send?.(nodeMessage);
}

function sendEventToParent(event: ObservedEvent): void {
  sendToParent({ kind: "event", atMs: realClock.now().wallMs, event });
}

/**
 * An example of a user's conflict resolver. After a partition, the service that has answered the most calls keeps the
 * name, and takes over the call counts of the others.
 */
const resolveConflictByMostOrders: Resolver = (clash) => {
  const busiest = keepBy((contender) => parseServiceMetadata(contender.meta).orders)(clash);
  if (busiest.keep === "none") return busiest;
  const orders = clash.contenders.reduce(
    (sum, contender) => sum + parseServiceMetadata(contender.meta).orders,
    0,
  );
  const kept = clash.contenders.find((contender) => contender.pid === busiest.keep);
  sendEventToParent({
    kind: "resolving",
    name: clash.name,
    contenders: clash.contenders.map(toServiceReply),
    kept: nodeNameOf(kept?.node),
  });
  return { ...busiest, meta: { orders } };
};

function toServiceReply({ node, meta }: Contender): ServiceReply {
  return { nodeName: nodeNameOf(node), orders: parseServiceMetadata(meta).orders };
}

function parseServiceMetadata(meta: unknown): ServiceMetadata {
  return { orders: 0, ...(meta as Partial<ServiceMetadata> | undefined) };
}

class DemoNode {
  readonly commandHandlers: CommandHandlers = {
    serve: ({ name }) => this.#startService(name),
    standBy: ({ name }) => {
      void this.#startStandbyService(name);
      return true;
    },
    join: ({ group }) => this.#joinGroup(group),
    call: ({ name, timeoutMs }) => this.#clusterNode.call<ServiceReply>({ name }, "order", { timeoutMs }),
    publish: ({ group, message }) => this.#clusterNode.groups.publish(group, message),
    monitor: ({ name }) => {
      const { down } = this.#clusterNode.monitor({ name });
      void down.then(({ reason }) =>
        sendEventToParent({ kind: "monitorFired", name, reason: formatExitReason(reason) }),
      );
      return true;
    },
    blockNodes: ({ nodes }) => {
      this.#partitionableBus.blockNodes(nodes);
      return true;
    },
    getView: () => this.#getClusterState(),
    stop: async (): Promise<true> => {
      await this.#clusterNode.stop();
      return true;
    },
  };

  readonly #clusterNode: ClusterNode;
  readonly #partitionableBus: PartitionableBus;

  constructor(node: ClusterNode, bus: PartitionableBus) {
    this.#clusterNode = node;
    this.#partitionableBus = bus;
    void this.#watchNodes();
    void this.#watchNames();
    void this.#watchGroups();
  }

  async #startService(name: string): Promise<string> {
    const { names } = this.#clusterNode;
    const service = this.#clusterNode.spawn(async () => {
      const { meta } = await names.update(name, (before) => ({
        orders: parseServiceMetadata(before).orders + 1,
      }));
      return {
        nodeName: this.#clusterNode.name,
        orders: parseServiceMetadata(meta).orders,
      } satisfies ServiceReply;
    });
    void service.exited.then((reason) => {
      const winner =
        reason.kind === "nameClash" && reason.winner !== undefined ? nodeNameOf(reason.winner) : undefined;
      sendEventToParent({ kind: "serviceEnded", name, reason: reason.kind, winner });
    });
    try {
      await names.register(name, service, { meta: { orders: 0 } });
    } catch (error) {
      service.exit();
      throw error;
    }
    return service.pid;
  }

  async #startStandbyService(name: string): Promise<void> {
    for await (const event of this.#clusterNode.names.watch(name)) {
      // After a takeover or a lost name conflict, another process already holds the name.
      if (event.kind !== "unregistered" || this.#clusterNode.names.whereis(name) !== undefined) continue;
      await this.#startService(name).catch((error: unknown) => {
        // If another node registered the name first, keep waiting, as after any other failure.
        if (!(error instanceof NameTakenError))
          sendEventToParent({ kind: "log", level: "warn", text: `standing by: ${error}` });
      });
    }
  }

  #joinGroup(group: string): string {
    const member = this.#clusterNode.spawn((message) =>
      sendEventToParent({ kind: "received", pid: member.pid, message: String(message) }),
    );
    this.#clusterNode.groups.join(group, member);
    return member.pid;
  }

  #getClusterState(): ObservedClusterState {
    const { names, groups } = this.#clusterNode;
    return {
      nodes: Object.fromEntries(this.#clusterNode.nodes().map(({ name, state }) => [name, state])),
      names: Object.fromEntries(
        [...names.list()].map(({ name, node, meta }) => [
          name,
          { node: nodeNameOf(node), orders: parseServiceMetadata(meta).orders },
        ]),
      ),
      groups: Object.fromEntries(
        groups.list().map((group) => [
          group,
          groups
            .members(group)
            .map(({ node }) => nodeNameOf(node))
            .sort(),
        ]),
      ),
    };
  }

  async #watchNodes(): Promise<void> {
    for await (const event of this.#clusterNode.watchNodes()) {
      if (event.kind === "up") sendEventToParent({ kind: "nodeUp", node: event.node.name });
      if (event.kind === "suspect") sendEventToParent({ kind: "nodeSuspect", node: event.node.name });
      if (event.kind === "down")
        sendEventToParent({
          kind: "nodeDown",
          node: event.node.name,
          reason: formatExitReason(event.reason),
        });
    }
  }

  async #watchNames(): Promise<void> {
    for await (const event of this.#clusterNode.names.watch()) {
      if (event.kind === "registered") {
        const { name, node } = event.registration;
        sendEventToParent({ kind: "registered", name, node: nodeNameOf(node) });
      } else if (event.kind === "unregistered") {
        const { name, node } = event.registration;
        sendEventToParent({
          kind: "unregistered",
          name,
          node: nodeNameOf(node),
          reason: formatExitReason(event.reason),
        });
      } else if (event.kind === "clash") {
        const { keep } = event.verdict;
        sendEventToParent({
          kind: "clash",
          name: event.name,
          kept: keep === "none" ? undefined : nodeNameOf(keep),
        });
      }
    }
  }

  async #watchGroups(): Promise<void> {
    for await (const event of this.#clusterNode.groups.watch()) {
      if (event.kind === "joined")
        sendEventToParent({ kind: "joined", group: event.group, node: nodeNameOf(event.member.node) });
      if (event.kind !== "left") continue;
      sendEventToParent({
        kind: "left",
        group: event.group,
        node: nodeNameOf(event.member.node),
        reason: formatExitReason(event.reason),
      });
    }
  }
}

function formatExitReason(reason: ExitReason | { readonly kind: "released" | "takenOver" }): string {
  return reason.kind === "nodeDown" ? `${reason.kind}, ${reason.cause}` : reason.kind;
}

/** Returns the plain node name of a node id or pid, for printing. */
function nodeNameOf(address: string | undefined): string {
  return address === undefined ? "nobody" : nameOfNode(address as NodeId);
}

async function handleRequest(node: DemoNode, request: CommandRequest): Promise<void> {
  const handle = node.commandHandlers[request.kind] as (args: CommandRequest) => unknown;
  try {
    sendToParent({ kind: "answer", id: request.id, value: await handle(request) });
  } catch (error) {
    const code = error instanceof RollcallError ? error.code : "UNEXPECTED";
    sendToParent({ kind: "error", id: request.id, code, text: String(error) });
  }
  if (request.kind === "stop") process.exit(0);
}

function createLogForwarder(level: string) {
  return (details: object, message: string): void =>
    sendEventToParent({ kind: "log", level, text: `${message} ${JSON.stringify(details)}` });
}

async function startDemoNode(setup: NodeStartupConfig): Promise<void> {
  const bus = createPartitionableBus("port" in setup.bus ? embeddedBus(setup.bus) : natsBus(setup.bus));
  const node = await startNode({
    cluster: setup.cluster,
    name: setup.name,
    bus,
    resolve: resolveConflictByMostOrders,
    logger: { debug() {}, info() {}, warn: createLogForwarder("warn"), error: createLogForwarder("error") },
  });
  const demoNode = new DemoNode(node, bus);
  process.on("message", (request) => void handleRequest(demoNode, request as CommandRequest));
  sendToParent({ kind: "ready" });
}

// A node never outlives the parent: the IPC channel closes even if the parent is killed.
process.on("disconnect", () => process.exit(1));
// Ctrl-C reaches every process of the terminal. Ignore it here, so that the parent can stop the nodes gracefully.
process.on("SIGINT", () => {});
process.once("message", (setup) => {
  startDemoNode(setup as NodeStartupConfig).catch((error: unknown) =>
    sendToParent({ kind: "failed", text: String(error) }),
  );
});
