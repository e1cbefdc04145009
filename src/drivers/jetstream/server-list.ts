import type { NatsConnection, StreamInfo } from "nats";
import type { ServerAddress } from "../../clients/nats/address.ts";
import { readGreeting } from "../../clients/nats/greeting.ts";
import type { NatsSettings } from "../../clients/nats/options.ts";
import { CONNECTIONS_SUBJECT, parseJson } from "../../clients/nats/system-messages.ts";
import type { Clock } from "../../kernel/time/clock.ts";
import { looseFields } from "../../kernel/validation/unknown-fields.ts";
import { connectTo, type GreetedServer } from "./connect.ts";
import { isDisabled, refusalOf, STREAM_NOT_FOUND } from "./errors.ts";
import { GREETING_WAIT_MS, STREAM_PROBE_MS } from "./limits.ts";
import { sweepSocket } from "./sockets.ts";
import type { StreamSpec } from "./stream.ts";
import { repliesTo } from "./stream-probe.ts";
import { withTimeout } from "./timeouts.ts";

export interface ServerList {
  readonly nats: NatsSettings;
  /** The configured server that the client is connected to. */
  readonly own: GreetedServer;
  readonly clientName: string;
  readonly clock: Clock;
  greet(address: ServerAddress, timeoutMs: number): Promise<GreetedServer>;
}

/** How another address relates to the client's server. `harmless`: it is the same server, or has no JetStream. */
type Relation = "harmless" | "linked" | "separate" | "silent";

/**
 * Checks that no other configured server could keep a second stream, which would give a name two holders.
 * @param stream undefined if the client is about to create it
 * @returns what is wrong and how to fix it, or undefined if nothing is
 */
export async function checkServerList(
  client: NatsConnection,
  list: ServerList,
  plan: StreamSpec,
  stream: StreamInfo | undefined,
): Promise<string | undefined> {
  if (await sharesHostName(client, list)) {
    return `The NATS servers at ${list.own.address.label} are not one cluster, so a strict name could have two holders. Join the servers with routes, or let the host name lead to only one.`;
  }
  const others = list.nats.servers.filter((address) => address !== list.own.address);
  const relations = await Promise.all(
    others.map((address) => relationOf(address, client, list, plan, stream).catch(() => "silent")),
  );
  const labelsOf = (relation: Relation): string =>
    others.flatMap(({ label }, index) => (relations[index] === relation ? [label] : [])).join(", ");
  if (relations.includes("separate")) {
    return `The configured NATS servers are not one cluster, so a strict name could have two holders: ${labelsOf("separate")} and the server in use do not share their JetStream. Join the servers with routes, or list only those of one cluster in NATS_URL or jetstreamLeases({ servers }).`;
  }
  // A cluster may lack a server. But beside a server that seems to be alone, a silent one may have the stream already.
  if (stream !== undefined || plan.replicas > 1 || relations.includes("linked")) return undefined;
  if (!relations.includes("silent")) return undefined;
  return `Cannot create the stream ${plan.stream} on a single NATS server, because it may already exist on ${labelsOf("silent")}, which does not answer. Start all servers and join them in one cluster, or list only one in NATS_URL or jetstreamLeases({ servers }).`;
}

/** True if the client's server is in no cluster, and another address of its host name leads to another server with JetStream. */
async function sharesHostName({ info }: NatsConnection, { clock, own }: ServerList): Promise<boolean> {
  if (own.info === undefined || info?.cluster !== undefined || own.host.addresses.length < 2) return false;
  const { signal } = new AbortController();
  const request = { port: own.address.port, timeoutMs: GREETING_WAIT_MS, clock, signal };
  const greetings = await Promise.all(own.host.addresses.map((host) => readGreeting({ ...request, host })));
  return greetings.some(
    (each) =>
      each.kind === "greeted" &&
      each.info["jetstream"] === true &&
      each.info["server_id"] !== info?.server_id,
  );
}

/** Rejects if the server does not answer in time, as one that is down or cut off from its cluster. */
async function relationOf(
  address: ServerAddress,
  client: NatsConnection,
  { clientName: name, clock, greet, nats }: ServerList,
  plan: StreamSpec,
  stream: StreamInfo | undefined,
): Promise<Relation> {
  const server = await greet(address, stream === undefined ? STREAM_PROBE_MS : GREETING_WAIT_MS);
  if (server.info !== undefined && server.info["server_id"] === client.info?.server_id) return "harmless";
  // Servers of one cluster usually advertise the same members, which spares the login.
  const members = membersOf(client.info?.connect_urls);
  if (members !== "" && members === membersOf(server.info?.["connect_urls"])) return "linked";
  const other = await connectTo(server, { ...nats, dialTimeoutMs: STREAM_PROBE_MS }, { name }, clock);
  try {
    if (other.info?.server_id === client.info?.server_id) return "harmless";
    const created = await withTimeout(clock, STREAM_PROBE_MS, async (timeout) => {
      const { streams } = await other.jetstreamManager({ checkAPI: false, timeout });
      return (await streams.info(plan.stream)).created;
    }).catch((error: unknown) => {
      if (refusalOf(error).code !== STREAM_NOT_FOUND) throw error;
    });
    if (created !== undefined && created === stream?.created) return "linked";
    // A name proves nothing: separate clusters may have the same one, and so may servers without routes.
    if (other.info?.cluster === undefined || other.info.cluster !== client.info?.cluster) return "separate";
    return await testRoute(client, other.info.server_id, clock);
  } catch (error) {
    return isDisabled(refusalOf(error)) ? "harmless" : "silent";
  } finally {
    void other.close();
    sweepSocket(other);
  }
}

function membersOf(urls: unknown): string {
  return Array.isArray(urls) && urls.length > 1 ? urls.toSorted().join() : "";
}

/** Every server that the client's server has a route to replies to this query. Without the permission for it, none does. */
async function testRoute(client: NatsConnection, serverId: string, clock: Clock): Promise<Relation> {
  let relation: Relation = "silent";
  for await (const reply of repliesTo(client, CONNECTIONS_SUBJECT, JSON.stringify({ limit: 1 }), clock)) {
    const { server } = looseFields<"server">(parseJson(reply.data));
    if (looseFields<"id">(server).id === serverId) return "linked";
    relation = "separate";
  }
  return relation;
}
