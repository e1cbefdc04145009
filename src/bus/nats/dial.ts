import {
  followStatuses,
  isLoginTimeout,
  isUnauthorized,
  type NatsClient,
} from "../../clients/nats/client.ts";
import { causesOf } from "../../clients/nats/first-successful.ts";
import type { NatsSettings } from "../../clients/nats/options.ts";
import { TlsError } from "../../clients/nats/tls.ts";
import {
  BusClosedError,
  InvalidArgumentError,
  messageOf,
  UnauthorizedError,
} from "../../kernel/errors/errors.ts";
import { randomId } from "../../kernel/random.ts";
import { untilAborted } from "../../kernel/time/clock.ts";
import { isRecord, looseFields } from "../../kernel/validation/unknown-fields.ts";
import type { BusConnectOptions } from "../port.ts";
import { BuiltInNatsClient } from "./built-in-client.ts";
import { type EmbeddedHooks, NatsBusConnection } from "./connection.ts";
import type { MutualLogin } from "./link.ts";

interface DialOptions {
  readonly settings: NatsSettings;
  readonly embedded?: EmbeddedHooks;
  readonly beside?: BuiltInNatsClient;
  readonly mutualLogin?: MutualLogin;
  /** Ping interval for tests, which cannot wait 15 s for a silent server to time out. */
  readonly pingMs?: number;
}

/** Opens the first connection. Releases all resources if it fails or is aborted. */
export async function dial(plan: DialOptions, options: BusConnectOptions): Promise<NatsBusConnection> {
  const { embedded, settings } = plan;
  const { clientName, clock, pingServers, random, signal = new AbortController().signal } = options;
  signal.throwIfAborted();
  const inbox = `${settings.inboxPrefix}.${randomId(random)}`;
  const client = await BuiltInNatsClient.connect(
    { ...plan, clientName, clock, random: random.fork("dials"), inbox, pingServers },
    signal,
  ).catch((cause: unknown) => {
    signal.throwIfAborted();
    throw toConnectError(cause);
  });
  const info = client.info;
  if (info === undefined) {
    await client.close();
    throw toConnectError(new Error("the connection was closed at once"));
  }
  return new NatsBusConnection(client, info, options, {
    ownsClient: true,
    follow: (take) => client.follow(take),
    inbox,
    advisories: settings.advisories,
    embedded,
    // The embedded broker never pauses a sender, so a second connection would not help there.
    connectAgain: embedded
      ? undefined
      : (again) => dial({ ...plan, beside: client, settings: { ...settings, advisories: undefined } }, again),
  });
}

/** Marks a `noEcho` connection while a node uses it. A global symbol, so that all copies of this package in a program see it. */
const IN_USE = Symbol.for("rollcall.connectionInUse");

/** Wraps a connection that the user created. It must be connected now, because how to handle an outage is the user's decision. */
export async function adopt(
  client: NatsClient,
  settings: NatsSettings,
  options: BusConnectOptions,
): Promise<NatsBusConnection> {
  options.signal?.throwIfAborted();
  const release = reserveIfNoEcho(client);
  try {
    await unlessAborted(client.flush(), options.signal);
  } catch (cause) {
    release();
    options.signal?.throwIfAborted();
    throw new BusClosedError("natsBus.connection is not connected. Pass an open connection.", { cause });
  }
  const info = client.info;
  if (info === undefined) {
    release();
    throw new BusClosedError("natsBus.connection is not connected. Pass an open connection.");
  }
  return new NatsBusConnection(client, info, options, {
    ownsClient: false,
    follow: (take) => {
      const stop = followStatuses(client, take);
      return () => {
        stop();
        release();
      };
    },
    onStillDown: () => forgetFutureDials(client, options.clock.now().wallMs),
    inbox: `${settings.inboxPrefix}.${randomId(options.random)}`,
    advisories: settings.advisories,
  });
}

/**
 * Reserves a `noEcho` connection for one node, because two nodes on one connection receive each other's messages only by echo.
 *
 * @returns a function that releases the connection for another node
 */
function reserveIfNoEcho(client: NatsClient): () => void {
  if (looseFields<"noEcho">(looseFields<"options">(client).options).noEcho !== true) return () => undefined;
  if (Reflect.get(client, IN_USE) === true) {
    throw new InvalidArgumentError(
      "natsBus.connection",
      "(used by another node)",
      "a connection of its own for each node, or one without noEcho",
      "natsBus.connection has noEcho and is already used by another node, so the two could not receive each other's messages. Use a connection for each node, or one without noEcho.",
    );
  }
  Reflect.set(client, IN_USE, true);
  return () => void Reflect.deleteProperty(client, IN_USE);
}

async function unlessAborted<T>(work: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (signal === undefined) return work;
  await untilAborted(signal, work);
  signal.throwIfAborted();
  return work;
}

function remedyFor(cause: unknown): string {
  if (cause instanceof TlsError) return cause.remedy;
  return isLoginTimeout(cause)
    ? "If this program blocks its event loop, raise the server's authorization.timeout."
    : "Check that a NATS server is listening there and that this machine may connect to it.";
}

function toConnectError(cause: unknown): UnauthorizedError | BusClosedError {
  const reason = messageOf(cause);
  const causes = causesOf(cause);
  const unauthorized = causes.find(isUnauthorized);
  if (unauthorized !== undefined) {
    return new UnauthorizedError(
      `NATS refuses the credentials: ${reason}. Check them, and the users of the account.`,
      { cause: unauthorized },
    );
  }
  const remedies = new Set(causes.map(remedyFor));
  return new BusClosedError(`Cannot connect to NATS at ${reason}. ${[...remedies].join(" ")}`, {
    cause: causes.length === 1 ? causes[0] : cause,
  });
}

/**
 * Lets a user's NATS client reconnect immediately after the wall clock was set back. Both NATS client packages retry a server
 * only if the last attempt was a few seconds ago on the wall clock, so correcting a clock that was an hour fast would block them
 * for an hour. They have no public API for this, so this function changes private fields, and does nothing if those look
 * unexpected.
 */
function forgetFutureDials(client: unknown, wallMs: number): void {
  const { servers } = looseFields<"servers">(
    looseFields<"servers">(looseFields<"protocol">(client).protocol).servers,
  );
  if (!Array.isArray(servers)) return;
  for (const server of servers) {
    if (isRecord(server) && Number(server["lastConnect"]) > wallMs) server["lastConnect"] = 0;
  }
}
