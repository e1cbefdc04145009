/** The IPC messages between the demo's parent process and its nodes, which run in child processes. */

/**
 * The first message to a node process. It may contain a password, so it is not passed as a command-line argument, which
 * every user of the machine could read.
 */
export interface NodeStartupConfig {
  readonly name: string;
  readonly cluster: string;
  /** NATS servers, or the port of the embedded bus. */
  readonly bus: { readonly servers: readonly string[] } | { readonly port: number };
}

/** The commands that the parent can send to a node, each with its arguments and result. */
interface DemoCommands {
  /** Starts and registers a service: a process that answers calls and counts them. Returns its pid. */
  serve: { readonly args: { readonly name: string }; readonly result: string };
  /** Starts a service under the name whenever the name becomes free. */
  standBy: { readonly args: { readonly name: string }; readonly result: true };
  /** Starts a process that joins the group and reports the messages it receives. Returns its pid. */
  join: { readonly args: { readonly group: string }; readonly result: string };
  call: {
    readonly args: { readonly name: string; readonly timeoutMs?: number };
    readonly result: ServiceReply;
  };
  publish: { readonly args: { readonly group: string; readonly message: string }; readonly result: number };
  /** Monitors the process that holds the name. */
  monitor: { readonly args: { readonly name: string }; readonly result: true };
  /** Drops all messages from these nodes from now on. An empty list heals the partition. */
  blockNodes: { readonly args: { readonly nodes: readonly string[] }; readonly result: true };
  getView: { readonly args: object; readonly result: ObservedClusterState };
  stop: { readonly args: object; readonly result: true };
}

export type CommandKind = keyof DemoCommands;
export type CommandArgs<K extends CommandKind> = DemoCommands[K]["args"];
export type CommandResult<K extends CommandKind> = DemoCommands[K]["result"];

export type CommandRequest = {
  [K in CommandKind]: { readonly id: number; readonly kind: K } & CommandArgs<K>;
}[CommandKind];

/** A service's reply to a call. */
export interface ServiceReply {
  readonly nodeName: string;
  readonly orders: number;
}

/** One node's view of the cluster. Nodes appear by plain name, without their incarnation. */
export interface ObservedClusterState {
  /** The membership state of each node, by node name. */
  readonly nodes: Readonly<Record<string, string>>;
  readonly names: Readonly<Record<string, { readonly node: string; readonly orders: number }>>;
  /** For each group, the sorted node names of its members, one entry per member. */
  readonly groups: Readonly<Record<string, readonly string[]>>;
}

/** A cluster event that a demo node observed. */
export type ObservedEvent =
  | { readonly kind: "nodeUp" | "nodeSuspect"; readonly node: string }
  | { readonly kind: "nodeDown"; readonly node: string; readonly reason: string }
  | { readonly kind: "registered"; readonly name: string; readonly node: string }
  | { readonly kind: "unregistered"; readonly name: string; readonly node: string; readonly reason: string }
  | { readonly kind: "joined"; readonly group: string; readonly node: string }
  | { readonly kind: "left"; readonly group: string; readonly node: string; readonly reason: string }
  | { readonly kind: "monitorFired"; readonly name: string; readonly reason: string }
  | { readonly kind: "received"; readonly pid: string; readonly message: string }
  /** The node's conflict resolver ran. */
  | {
      readonly kind: "resolving";
      readonly name: string;
      readonly contenders: readonly ServiceReply[];
      readonly kept: string;
    }
  /** The node learned how a name conflict was resolved. */
  | { readonly kind: "clash"; readonly name: string; readonly kept: string | undefined }
  | {
      readonly kind: "serviceEnded";
      readonly name: string;
      readonly reason: string;
      readonly winner: string | undefined;
    }
  | { readonly kind: "log"; readonly level: string; readonly text: string };

/**
 * A message from a node process to the parent. `atMs` is wall-clock time, comparable because all nodes share one
 * machine.
 */
export type MessageToParent =
  | { readonly kind: "ready" }
  | { readonly kind: "failed"; readonly text: string }
  | { readonly kind: "answer"; readonly id: number; readonly value: unknown }
  | { readonly kind: "error"; readonly id: number; readonly code: string; readonly text: string }
  | { readonly kind: "event"; readonly atMs: number; readonly event: ObservedEvent };
