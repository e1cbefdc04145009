import { createConnection, isIP, type Socket } from "node:net";
import { type ConnectionOptions, connect as connectTls } from "node:tls";
import { nameCheckOptions } from "../../../clients/certificate-names.ts";
import type { ResolvedHost } from "../../../clients/host-resolver.ts";
import { certificateNameOf } from "../../../clients/nats/address.ts";
import { type Attempt, firstSuccessful } from "../../../clients/nats/first-successful.ts";
import { afterActiveTime } from "../../../kernel/time/active-time.ts";
import type { Cancel } from "../../../kernel/time/clock.ts";
import { realClock } from "../../../kernel/time/real-clock.ts";
import type { RedisAddress } from "./address.ts";

/** How a handshake fails if the server does not speak TLS. */
const NOT_TLS = /^(?:ETIMEDOUT|ECONNRESET)$|WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG/;
const TRY_PLAIN = "Check that TLS is enabled on this port, or use redis:// instead of rediss://";

/** After this long without a TLS handshake, a second connection asks whether the server speaks plain Redis. */
const ASK_PLAIN_AFTER_MS = 1_000;

export interface SocketSettings {
  readonly address: RedisAddress;
  readonly tls: ConnectionOptions | undefined;
  /** The timeout for connecting to each IP address, and for the reply to a command. */
  readonly silentMs: number;
  find(host: string): Promise<ResolvedHost>;
}

export interface OpenSocket {
  readonly socket: Socket;
  readonly host: ResolvedHost;
  /** The address of `host` that has answered. */
  readonly ip: string;
}

/**
 * Connects to the host's addresses in overlapping attempts. Node.js would abandon an address after 250 ms, even if only a blocked
 * event loop hides its answer.
 *
 * @throws AggregateError, or the signal's reason if it aborts
 */
export function openSocket(settings: SocketSettings, signal: AbortSignal): Promise<OpenSocket> {
  const { family, host: name } = settings.address;
  const discard = ({ socket }: OpenSocket): void => void socket.destroy();
  const dial = async (_name: string, outer: Attempt): Promise<OpenSocket> => {
    const host = await settings.find(name);
    const wanted = host.addresses.filter((ip) => family === 0 || ip === name || isIP(ip) === family);
    if (wanted.length === 0) throw new Error(`it has no IPv${family} address`);
    const open = async (ip: string, attempt: Attempt) => ({
      socket: await connect(settings, ip, attempt.signal),
      host,
      ip,
    });
    return firstSuccessful(wanted, open, discard, { clock: realClock, signal: outer.signal });
  };
  // A lookup cannot be aborted, so it is an attempt too.
  return firstSuccessful([name], dial, discard, { clock: realClock, signal });
}

function connect(
  { address, silentMs, tls = {} }: SocketSettings,
  ip: string,
  signal: AbortSignal,
): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const target = { host: ip, port: address.port };
    const socket: Socket = address.tls
      ? connectTls({ ...target, ...tls, ...nameCheckOptions(tls, [certificateNameOf(address)]) })
      : createConnection(target);
    let isAccepted = false;
    let cancelAsking: Cancel = () => undefined;
    const stop = (): void => {
      cancelTimeout();
      cancelAsking();
    };
    const fail = (error: NodeJS.ErrnoException): void => {
      stop();
      socket.destroy();
      const words = `the server does not answer the TLS handshake (${error.code}). ${TRY_PLAIN}`;
      reject(isAccepted && NOT_TLS.test(error.code ?? "") ? new Error(words) : error);
    };
    const cancelTimeout = afterActiveTime(realClock, silentMs, () =>
      fail(Object.assign(new Error("connect ETIMEDOUT"), { code: "ETIMEDOUT" })),
    );
    if (address.tls)
      cancelAsking = realClock.after(ASK_PLAIN_AFTER_MS, () => {
        cancelAsking = askPlain(target, () =>
          fail(new Error(`the server answers without TLS. ${TRY_PLAIN}`)),
        );
      });
    signal.addEventListener("abort", () => fail(signal.reason));
    socket.on("error", fail).once("connect", () => (isAccepted = true));
    socket.once(address.tls ? "secureConnect" : "connect", () => {
      stop();
      resolve(socket);
    });
  });
}

/** Redis takes a handshake for the start of a command, and waits for the rest. It does answer `PING`, if only with an error. */
function askPlain(target: { readonly host: string; readonly port: number }, onAnswer: () => void): Cancel {
  const socket = createConnection(target).on("error", () => undefined);
  socket.once("data", (reply) => /^[+-]/.test(String(reply)) && onAnswer()).write("PING\r\n");
  return () => void socket.destroy();
}
