import { BusClosedError, DuplicateNodeError, type NodeClosed, RollcallError } from "rollcall";

/** What a node was to start with. */
export interface Plan {
  readonly name: string;
  readonly cluster: string;
  readonly host: string;
  readonly port: number;
  readonly busPort: number;
  /** NATS, from the environment. Undefined: the embedded bus. */
  readonly natsUrl: string | undefined;
}

/** One line for what a user can mend, with the remedy. Undefined: it is none of that, and somebody has to look into it. */
export function problemOf(error: unknown, plan: Plan): string | undefined {
  if (error instanceof RollcallError) return problemOfCluster(error, plan);
  const { host, port } = plan;
  switch (codeOf(error)) {
    case "EADDRINUSE":
      return `Port ${port} is already in use. Choose others with --port.`;
    case "EACCES":
      return `You may not use port ${port}. Choose others above 1023 with --port.`;
    case "EADDRNOTAVAIL":
    case "ENOTFOUND":
    case "EAI_AGAIN":
      return `${host} is not an address of this machine. Choose one with --host.`;
    default:
      return undefined;
  }
}

/** One line for a node that was closed while it ran. */
export function lossOf({ error }: NodeClosed, { cluster, name }: Plan): string {
  if (error instanceof DuplicateNodeError)
    return `${name} stops, because the cluster ${cluster} has another node called ${name}.`;
  return `${name} stops. ${error?.message ?? "It was told to."}`;
}

function problemOfCluster(error: RollcallError, { busPort, cluster, name, natsUrl }: Plan): string {
  if (error instanceof DuplicateNodeError)
    return `The cluster ${cluster} already has a node called ${name}. Stop it, or choose your own cluster with --cluster.`;
  if (!(error instanceof BusClosedError)) return `${name} cannot start: ${error.message}`;
  if (natsUrl !== undefined)
    return `${error.message} The address comes from NATS_URL. Without NATS_URL, no server is needed.`;
  // The last sentence is for those who write programs.
  const [what] = error.message.split(" To use another port", 1);
  return `${what ?? `Port ${busPort} is already in use.`} Choose another port with --bus-port.`;
}

function codeOf(error: unknown): unknown {
  return typeof error === "object" && error !== null && "code" in error ? error.code : undefined;
}
