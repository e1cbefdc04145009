import type { NatsConnection } from "nats";
import { namespaceOf } from "../../clients/default-namespace.ts";
import { HostResolver } from "../../clients/host-resolver.ts";
import { hideSplitLogins, parseAddress, type ServerAddress } from "../../clients/nats/address.ts";
import { checkNatsOptions, type NatsSettings } from "../../clients/nats/options.ts";
import { isHandshakeFirst, negotiateTls, TlsError } from "../../clients/nats/tls.ts";
import { connectTo, type GreetedServer, probeServer } from "../../drivers/jetstream/connect.ts";
import { isDisabled, NO_ANSWER, ONE_SITE_ADVICE, refusalOf } from "../../drivers/jetstream/errors.ts";
import { checkServerList, type ServerList } from "../../drivers/jetstream/server-list.ts";
import {
  checkVersion,
  locateStream,
  planFor,
  planOf,
  streamElsewhereWarning,
  warnOfVersion,
} from "../../drivers/jetstream/stream.ts";
import { countStreams } from "../../drivers/jetstream/stream-probe.ts";
import { messageOf } from "../../kernel/errors/errors.ts";
import { waitAtMost } from "../../kernel/time/clock.ts";
import { realClock } from "../../kernel/time/real-clock.ts";
import type { Environment } from "../environment.ts";
import { leaseKindOf } from "../leases.ts";
import { type Finding, fail, type LeaseReport, leaseFinding, ok, skipped, warn } from "./finding.ts";
import { isLoopback } from "./machine.ts";

/** The default of `limits.messageBytes`, and the framing overhead that a message needs on top of it. */
const MESSAGE_BYTES = 512 * 1_024;
const OVERHEAD_BYTES = 4_096;
const EMBEDDED_PORT = 4_229;

export interface ConnectedServer {
  readonly label: string;
  readonly connection: NatsConnection;
}

/** Checks the bus by connecting to each server in `NATS_URL` separately. */
export async function checkBus(environment: Environment): Promise<readonly Finding[]> {
  const { busPort, nats } = environment;
  if (nats === undefined) {
    const what = `Nodes use the embedded bus on port ${busPort ?? EMBEDDED_PORT}, which connects only nodes of this machine.`;
    return [warn("bus", what, "If your nodes run on several machines, set NATS_URL.")];
  }
  const addresses = hideSplitLogins(nats.map(parseAddress).filter((address) => address !== undefined));
  const greetings = await Promise.all(
    addresses.map(async (address) => ({
      address,
      info: await readInfo(address, environment).catch((error: unknown) =>
        error instanceof TlsError ? `${error.message}. ${error.remedy}` : messageOf(error),
      ),
    })),
  );
  const isAnyReachable = greetings.some(({ info }) => typeof info !== "string");
  return greetings.flatMap(({ address, info }) => {
    if (typeof info !== "string") return checkNatsServer(address, info);
    const what = `Cannot connect to the NATS server ${address.label}: ${info}`;
    const remedy = "Start the server, or correct NATS_URL, or check the network.";
    return [isAnyReachable ? warn("bus", what, remedy) : fail("bus", what, remedy)];
  });
}

/** Checks a server by its INFO greeting. If it offers TLS, the connection is encrypted even with a nats:// URL. */
export function checkNatsServer(
  { host, text: address, tls }: Pick<ServerAddress, "host" | "text" | "tls">,
  info: Readonly<Record<string, unknown>>,
): readonly Finding[] {
  const version = typeof info["version"] === "string" ? info["version"] : "";
  const old = checkVersion(version);
  const payload = Number(info["max_payload"]);
  const needed = MESSAGE_BYTES + OVERHEAD_BYTES;
  const findings = [
    old === undefined
      ? ok("bus", `The NATS server ${address} has version ${version}.${writeDeadlineAdvice(version)}`)
      : warn("bus", `NATS server ${address}: ${old}`, "Rollcall was not tested with older versions."),
  ];
  if (!tls && !negotiateTls(undefined, info) && !isLoopback(host)) {
    const remedy =
      "Unless the network itself is encrypted, enable TLS on the server and use tls:// instead of nats://.";
    findings.push(warn("encryption", `The connection to NATS at ${address} is not encrypted.`, remedy));
  }
  if (payload >= needed) return findings;
  const what = `The NATS server ${address} accepts only ${payload} bytes per message. Nodes allow ${MESSAGE_BYTES} (limits.messageBytes).`;
  return [...findings, warn("bus", what, `Set max_payload of the server to ${needed} or more.`)];
}

/** NATS does not tell a client this setting, so it cannot be checked. On later versions, a short deadline only loses messages. */
function writeDeadlineAdvice(version: string): string {
  const [, minor, patch = 0] = /^2\.(9|10)\.(\d+)/.exec(version)?.map(Number) ?? [];
  if (minor === undefined || (minor === 10 && patch >= 26)) return "";
  return ' Before 2.10.26, set write_deadline to "2s" if you use routing "bus".';
}

/** Checks JetStream, if leases are to be stored there. */
export async function checkJetstream(environment: Environment): Promise<LeaseReport> {
  if (environment.nats === undefined || leaseKindOf(environment) !== "jetstream")
    return { findings: [], isUsed: false };
  let connection: NatsConnection;
  let servers: ServerList;
  try {
    ({ connection, servers } = await dial(environment));
  } catch (error) {
    return {
      findings: [skipped("leases", `JetStream was not checked: ${messageOf(error)}`)],
      isUsed: false,
    };
  }
  try {
    const manager = await connection.jetstreamManager({ timeout: REPLY_TIMEOUT_MS, checkAPI: false });
    const plan = planOf(
      environment.leaseNamespace ?? namespaceOf(environment.cluster),
      environment.leaseReplicas,
    );
    const serverPlan = planFor(plan, connection.info);
    const { stream } = plan;
    const probeStream = async () => (await countStreams(connection, plan, 1)) > 0;
    const found = await locateStream(manager, plan, probeStream).catch(async () => {
      // JetStream may be enabled although this user cannot look up the stream.
      await manager.getAccountInfo();
      return "missing" as const;
    });
    const existing = typeof found === "string" ? undefined : found;
    const fault =
      found === "elsewhere"
        ? streamElsewhereWarning(plan)
        : await checkServerList(connection, servers, serverPlan, existing);
    if (fault !== undefined) {
      const level = environment.leases === undefined ? "warn" : "fail";
      return { findings: [leaseFinding(level, fault, "See docs/jetstream.md.")], isUsed: false };
    }
    const isUsed = existing !== undefined;
    if (isUsed && (await countStreams(connection, plan, 2)) > 1) {
      const what = `A second stream ${stream} exists beyond a leaf connection. If nodes use both, a name can have two holders.`;
      const remedy =
        "Stop all nodes, delete one stream, and give all nodes the servers of the other for their leases.";
      // A node that joined the unused stream would end the leases of the other.
      return { findings: [warn("leases", what, remedy)], isUsed: false };
    }
    const replicas = existing?.config.num_replicas ?? serverPlan.replicas;
    const versionWarning = warnOfVersion(connection.info?.version ?? "", replicas);
    const exists = isUsed ? `, and the stream ${stream} exists` : "";
    const findings = [ok("leases", `JetStream is enabled for this account${exists}.`)];
    if (versionWarning !== undefined)
      findings.push(leaseFinding("warn", versionWarning, "See docs/jetstream.md."));
    if (!isUsed)
      findings.push(
        skipped("leases", `The stream ${stream} does not exist yet. The first node will create it.`),
      );
    return { findings, isUsed };
  } catch (error) {
    const what = `Cannot use JetStream: ${causeOf(error, connection, servers.own.address)}`;
    // This is a failure only if JetStream was configured explicitly. Otherwise strict names may not be needed.
    const finding =
      environment.leases === undefined
        ? skipped(
            "leases",
            `${what}. Strict names need it. ${ONE_SITE_ADVICE}. Enable JetStream, or set REDIS_URLS.`,
          )
        : fail("leases", what, `${ONE_SITE_ADVICE}. Enable JetStream on the servers and for the account.`);
    return { findings: [finding], isUsed: false };
  } finally {
    // Limit the wait, because a hung server does not respond to closing either.
    await waitAtMost(realClock, REPLY_TIMEOUT_MS, connection.close());
  }
}

/** A cluster without JetStream does not refuse its requests, but leaves them unanswered. Only the greeting shows why. */
function causeOf(error: unknown, { info }: NatsConnection, { label }: ServerAddress): string {
  const failure = refusalOf(error);
  const isSilent = failure.code === NO_ANSWER.code;
  if (info !== undefined && info.jetstream !== true && (isSilent || isDisabled(failure)))
    return `it is not enabled on ${label}, and no other server answers for it`;
  return isSilent ? "it does not answer. A majority of its servers must be running" : failure.description;
}

/** Connects to each listed server that is up and accepts its login. */
export async function connectToEach(environment: Environment): Promise<readonly ConnectedServer[]> {
  const settings = settingsOf(environment);
  const connect = async (address: ServerAddress): Promise<ConnectedServer> => ({
    label: address.label,
    connection: await connectTo(
      await probe(address, environment),
      settings,
      { name: CLIENT_NAME },
      realClock,
    ),
  });
  const results = await Promise.allSettled(settings.servers.map(connect));
  return results.flatMap((result) => (result.status === "fulfilled" ? result.value : []));
}

/** Connects to the first server that accepts its login. */
async function dial(
  environment: Environment,
): Promise<{ readonly connection: NatsConnection; readonly servers: ServerList }> {
  const settings = settingsOf(environment);
  const greetings = settings.servers.map((address) => ({
    address,
    greeting: probe(address, environment).catch(messageOf),
  }));
  const failures: string[] = [];
  for (const { address, greeting } of greetings) {
    const server = await greeting;
    try {
      if (typeof server !== "string")
        return {
          servers: {
            nats: settings,
            own: server,
            clientName: CLIENT_NAME,
            clock: realClock,
            // A starting node gives up on a greeting much sooner, and can miss a distant server.
            greet: (other) => probe(other, environment),
          },
          connection: await connectTo(server, settings, { name: CLIENT_NAME }, realClock),
        };
      failures.push(`${address.label} (${server})`);
    } catch (error) {
      failures.push(`${address.label} (${messageOf(error)})`);
    }
  }
  throw new Error(failures.join(", "));
}

/** How long a server may take to answer. */
export const REPLY_TIMEOUT_MS = 3_000;

const CLIENT_NAME = "rollcall doctor";

function settingsOf({ nats, natsLogin, natsTls }: Environment): NatsSettings {
  return checkNatsOptions({ servers: nats, ...natsLogin, tls: natsTls });
}

/** Reads a server's greeting. If the TLS handshake comes first, that takes a full connection. */
async function readInfo(
  address: ServerAddress,
  environment: Environment,
): Promise<Readonly<Record<string, unknown>>> {
  const server = await probe(address, environment);
  if (server.info !== undefined) return server.info;
  const connection = await connectTo(server, settingsOf(environment), { name: CLIENT_NAME }, realClock);
  const info = { ...connection.info };
  await waitAtMost(realClock, REPLY_TIMEOUT_MS, connection.close());
  return info;
}

async function probe(address: ServerAddress, { natsTls }: Environment): Promise<GreetedServer> {
  const resolver = new HostResolver(realClock, REPLY_TIMEOUT_MS);
  if (isHandshakeFirst(natsTls)) return { address, info: undefined, host: await resolver.find(address.host) };
  return probeServer(address, resolver, { timeoutMs: REPLY_TIMEOUT_MS, clock: realClock });
}
