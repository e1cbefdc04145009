import { createConnection, isIPv6 } from "node:net";
import { type ConnectionOptions, connect, type NatsConnection } from "nats";
import type { HostResolver, ResolvedHost } from "../../clients/host-resolver.ts";
import { certificateNameOf, type ServerAddress } from "../../clients/nats/address.ts";
import {
  type Attempt,
  firstSuccessful,
  type RaceOptions,
  throwMainCause,
} from "../../clients/nats/first-successful.ts";
import { readGreeting } from "../../clients/nats/greeting.ts";
import { authenticatorFor, type NatsSettings } from "../../clients/nats/options.ts";
import { explainTls, isHandshakeFirst, negotiateTls, tlsOptionsFor } from "../../clients/nats/tls.ts";
import type { Clock } from "../../kernel/time/clock.ts";
import { looseFields } from "../../kernel/validation/unknown-fields.ts";
import { abortableConnect } from "./sockets.ts";
import { withTimeout } from "./timeouts.ts";

/** A server that has just sent its INFO line. The TLS options for package `nats` depend on that line. */
export interface GreetedServer {
  readonly address: ServerAddress;
  /** Undefined with `tls.handshakeFirst`, because such a server sends nothing before the handshake. */
  readonly info: Readonly<Record<string, unknown>> | undefined;
  /** The IP addresses of its host name, starting with the one that answered. */
  readonly host: ResolvedHost;
}

type ClientOptions = Pick<ConnectionOptions, "name" | "pingInterval" | "maxPingOut">;

/** Resolves as soon as any server behind the address sends its greeting. */
export function probeServer(
  address: ServerAddress,
  resolver: Pick<HostResolver, "find">,
  options: Omit<RaceOptions<never>, "repeat"> & { readonly timeoutMs: number },
): Promise<GreetedServer & { readonly info: object }> {
  const probe = async (_address: ServerAddress, outer: Attempt) => {
    const { clock, timeoutMs } = options;
    const resolved = await resolver.find(address.host);
    const probeHost = async (host: string, { signal }: Attempt) => {
      const greeting = await readGreeting({ host, port: address.port, clock, timeoutMs, signal });
      if (greeting.kind !== "greeted") throw greeting.error;
      const id = greeting.info["server_id"];
      await resolved.admit(host, typeof id === "string" ? id : undefined);
      // Package `nats` logs in without showing the greeting, so it gets no remembered address that was not probed.
      const addresses = resolved.isRemembered ? [host] : [...new Set([host, ...resolved.addresses])];
      return { address, info: greeting.info, host: { ...resolved, addresses } };
    };
    return firstSuccessful(resolved.addresses, probeHost, () => undefined, { clock, signal: outer.signal });
  };
  return firstSuccessful([address], probe, () => undefined, { ...options, repeat: [address] }).catch(
    throwMainCause,
  );
}

/**
 * Opens a connection of package `nats` to one server, with the login and TLS settings that the bus uses for that server. The
 * connection never reconnects.
 *
 * @throws TlsError, or an error of the package
 */
export function connectTo(
  server: GreetedServer,
  settings: NatsSettings,
  options: ClientOptions,
  clock: Clock,
): Promise<NatsConnection> {
  const hosts = server.host.addresses;
  return firstSuccessful(
    hosts,
    async (host, attempt) => {
      const client = await connectOnce(server, host, settings, options, clock, attempt);
      // The probe may have reached another server, and with `tls.handshakeFirst` there is none.
      await server.host.admit(host, client.info?.server_id).catch((error: unknown) => {
        void client.close();
        throw error;
      });
      return client;
    },
    (late) => void late.close(),
    { clock, repeat: hosts, timeoutMs: settings.dialTimeoutMs },
  ).catch(throwMainCause);
}

async function connectOnce(
  { address, info }: GreetedServer,
  host: string,
  settings: NatsSettings,
  options: ClientOptions,
  clock: Clock,
  attempt: Attempt,
): Promise<NatsConnection> {
  const authenticator = authenticatorFor(settings, address.text);
  const isEncrypted = isHandshakeFirst(settings.tls) || negotiateTls(settings.tls, info);
  const tlsOptions = isEncrypted ? await tlsOptionsFor(settings.tls, [certificateNameOf(address)]) : null;
  // The package passes all TLS options on to Node.js, and `null` disables TLS. Its types declare neither.
  // `abortableConnect` would not see a socket that `tls.connect` creates itself.
  const tls = (): unknown =>
    isHandshakeFirst(settings.tls)
      ? { ...tlsOptions, socket: createConnection(address.port, host).on("error", () => undefined) }
      : tlsOptions;
  try {
    return await abortableConnect(clock, attempt.signal, () =>
      withTimeout(clock, settings.dialTimeoutMs, (timeout) =>
        connect({
          ...options,
          servers: `${isIPv6(host) ? `[${host}]` : host}:${address.port}`,
          // The name is resolved already: the package's own lookup ignores the hosts file.
          resolve: false,
          reconnect: false,
          ignoreClusterUpdates: true,
          inboxPrefix: settings.inboxPrefix,
          timeout,
          tls: tls() as NonNullable<ConnectionOptions["tls"]>,
          // The package gives no other sign of the greeting.
          authenticator: (nonce) => {
            attempt.onGreeted();
            return authenticator?.(nonce);
          },
        }),
      ),
    );
  } catch (error) {
    const { code, chainedError } = looseFields<"code" | "chainedError">(error);
    throw explainTls(code === "TLS" ? (chainedError ?? error) : error);
  }
}
