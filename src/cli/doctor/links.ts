import { messageOf } from "../../kernel/errors/errors.ts";
import { makeIncarnation, makeNodeId } from "../../kernel/ids.ts";
import { SystemRandom } from "../../kernel/system-random.ts";
import { countdown, pause, waitAtMost } from "../../kernel/time/clock.ts";
import { realClock } from "../../kernel/time/real-clock.ts";
import { Subjects } from "../../wire/subjects.ts";
import type { Environment } from "../environment.ts";
import { oneOffName } from "../open-node.ts";
import { type Finding, fail, ok, skipped } from "./finding.ts";
import { type ConnectedServer, connectToEach, REPLY_TIMEOUT_MS } from "./nats.ts";

const CHECK = "bus";
/** Twice the longest round trip that nodes adapt to. A subscription must reach the other server before a message can come back. */
const LINK_TIMEOUT_MS = 5_000;
const SEND_EVERY_MS = 100;

interface Listener extends ConnectedServer {
  /** What is sent on this server. Labels may be alike, because they hide what could be a password. */
  readonly id: string;
  /** The ids of the servers whose messages have arrived here. */
  readonly heard: Set<string>;
}

/**
 * Checks that the servers in `NATS_URL` pass messages to each other, by sending some. Their greetings cannot show that: a leaf node
 * is in no cluster, and servers without routes may have the same cluster name.
 */
export async function checkLinks(
  environment: Environment,
  name: string | undefined,
  signal: AbortSignal,
): Promise<readonly Finding[]> {
  if ((environment.nats?.length ?? 0) < 2) return [];
  let servers: readonly ConnectedServer[] = [];
  try {
    servers = await connectToEach(environment);
    return [findingOf(await exchange(servers, subjectOf(environment.cluster, name), signal))];
  } catch (error) {
    return [skipped(CHECK, `The links between the NATS servers were not checked: ${messageOf(error)}`)];
  } finally {
    await waitAtMost(
      realClock,
      REPLY_TIMEOUT_MS,
      Promise.all(servers.map((each) => each.connection.close())),
    );
  }
}

/** The private subject of a node that does not exist. Permissions and leaf connections that suit nodes let it through. */
function subjectOf(cluster: string, name = oneOffName()): string {
  const random = new SystemRandom();
  const node = makeNodeId(name, makeIncarnation(realClock.now().wallMs, [random.u32(), random.u32()]));
  return new Subjects(cluster, node).node(node);
}

/** Sends on every server until all have heard all. Returns those that can be judged. */
async function exchange(
  servers: readonly ConnectedServer[],
  subject: string,
  signal: AbortSignal,
): Promise<readonly Listener[]> {
  const listeners = servers.map((server, index) => ({
    ...server,
    id: String(index),
    heard: new Set<string>(),
  }));
  for (const { connection, heard } of listeners)
    connection.subscribe(subject, { callback: (error, message) => error ?? heard.add(message.string()) });
  const leftMs = countdown(realClock, LINK_TIMEOUT_MS);
  while (unlinkedPairs(listeners).length > 0 && leftMs() > 0 && !signal.aborted) {
    for (const { connection, id } of listeners) if (!connection.isClosed()) connection.publish(subject, id);
    await pause(realClock, SEND_EVERY_MS);
  }
  // A server that has stopped meanwhile, or withholds even its own message, says nothing about its links.
  const answering = new Set<Listener>();
  const pings = listeners.map((each) => each.connection.flush().then(() => answering.add(each)));
  await waitAtMost(realClock, REPLY_TIMEOUT_MS, Promise.allSettled(pings));
  return listeners.filter((each) => answering.has(each) && each.heard.has(each.id));
}

function unlinkedPairs(listeners: readonly Listener[]): readonly string[] {
  return listeners.flatMap((one, index) =>
    listeners
      .slice(index + 1)
      .filter((other) => !one.heard.has(other.id) || !other.heard.has(one.id))
      .map((other) => `${one.label} and ${other.label}`),
  );
}

function findingOf(listeners: readonly Listener[]): Finding {
  if (listeners.length < 2)
    return skipped(
      CHECK,
      "The links between the NATS servers were not checked, because fewer than two can be used.",
    );
  const pairs = unlinkedPairs(listeners);
  if (pairs.length === 0)
    return ok(
      CHECK,
      `These NATS servers pass messages to each other: ${listeners.map(({ label }) => label).join(", ")}`,
    );
  return fail(
    CHECK,
    `These NATS servers pass no messages to each other, so their nodes form separate clusters: ${pairs.join("; ")}`,
    "Link the servers with routes, and use one account on all. Or list only linked servers in NATS_URL.",
  );
}
