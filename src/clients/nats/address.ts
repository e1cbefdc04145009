import { isIP, isIPv6 } from "node:net";
import { domainToASCII } from "node:url";
import { HIDDEN } from "../../kernel/errors/describe-value.ts";
import { mayBeSecret, splitServers } from "../options.ts";

/** A NATS server as users write it: `host`, `host:port`, `nats://user:pass@host:port`, `tls://…`, IPv6 with or without brackets. */
export interface ServerAddress {
  readonly host: string;
  readonly port: number;
  /** `host:port` without credentials, for the client and for comparisons. */
  readonly text: string;
  /** `text` for errors and logs, without a host that may be a misplaced secret. */
  readonly label: string;
  readonly hasScheme: boolean;
  readonly tls: boolean;
  readonly user: string | undefined;
  readonly pass: string | undefined;
}

/** An invalid address. The message describes the expected form. */
export class InvalidAddressError extends Error {}

const DEFAULT_PORT = 4222;
const SCHEME = /^([a-z][a-z0-9+.-]*):\/\//i;
const SCHEMES: ReadonlySet<string> = new Set(["nats", "tls", "tcp"]);
const NAME = /^[a-z0-9_](?:[a-z0-9._-]*[a-z0-9_])?\.?$/i;
/** Matches `host[:port]`. An IPv6 address with a port must be in brackets. */
const HOST_PORT = /^(\[[^\]]*\]|[^:]*)(?::(\d*))?$/;

/** Parses a server address. Returns undefined if it is invalid. */
export function parseAddress(text: string): ServerAddress | undefined {
  try {
    return readAddress(text);
  } catch (error) {
    if (error instanceof InvalidAddressError) return undefined;
    throw error;
  }
}

/**
 * Parses one address or a list, as the official NATS clients do. Skips empty entries.
 *
 * @throws InvalidAddressError
 */
export function readAddresses(text: string): readonly ServerAddress[] {
  // A password may contain a comma too, so first try a string with at most one `@` as a single address.
  const isOne =
    text.split("@").length <= 2 && !/\s\w+:\/\//.test(text.trim()) ? parseAddress(text) : undefined;
  return isOne === undefined ? splitServers(text).map(readAddress) : [isOne];
}

/**
 * Hides the servers of a list such as `nats://a,b@host`, which may be the pieces of a login that was split at its commas. Such a
 * login begins at a scheme, and ends in an entry without one.
 */
export function hideSplitLogins(servers: readonly ServerAddress[]): readonly ServerAddress[] {
  return servers.map((server, index) => {
    const later = servers.slice(index + 1);
    const next = later.find(({ hasScheme, user }) => hasScheme || user !== undefined);
    if (next === undefined || next.hasScheme || next.user === server.user || isIP(server.host) !== 0)
      return server;
    // In `user:1234,5@host`, the port is a piece of the password.
    return { ...server, label: server.port === DEFAULT_PORT ? hidden(server.port) : HIDDEN };
  });
}

function hidden(port: number): string {
  return `${HIDDEN}:${port}`;
}

/** The name to look for in the server's certificate: certificates omit the dot at the end of a fully qualified name. */
export function certificateNameOf({ host }: Pick<ServerAddress, "host">): string {
  return host.endsWith(".") ? host.slice(0, -1) : host;
}

/** @throws InvalidAddressError */
export function readAddress(text: string): ServerAddress {
  const trimmed = text.trim();
  const scheme = SCHEME.exec(trimmed)?.[1]?.toLowerCase();
  if (scheme !== undefined && !SCHEMES.has(scheme))
    throw new InvalidAddressError("a URL that starts with nats:// or tls://");
  const rest = scheme === undefined ? trimmed : trimmed.slice(scheme.length + "://".length);
  const at = rest.lastIndexOf("@");
  const credentials = at <= 0 ? undefined : readCredentials(rest.slice(0, at));
  // Ignore a trailing path. It has no meaning, but is often left in server URLs.
  const [hostPort = ""] = rest.slice(at + 1).split(/[/?#]/, 1);
  const { host, port } = readHostPort(hostPort);
  const address = `${isIPv6(host) ? `[${host}]` : host}:${port}`;
  const hasScheme = scheme !== undefined;
  const isInPlainUrl = hasScheme && !/[/?#]./.test(rest.slice(at + 1));
  return {
    host,
    port,
    text: address,
    label: mayBeSecret(host, { hasPort: /:\d+$/.test(hostPort), isInPlainUrl }) ? hidden(port) : address,
    hasScheme,
    tls: scheme === "tls",
    user: credentials?.user,
    pass: credentials?.pass,
  };
}

function readHostPort(hostPort: string): { readonly host: string; readonly port: number } {
  if (isIPv6(hostPort)) return { host: hostPort, port: DEFAULT_PORT };
  const [, name, digits] = HOST_PORT.exec(hostPort) ?? [];
  if (name === undefined) throw new InvalidAddressError("host:port, with brackets around an IPv6 address");
  const port = digits === undefined || digits === "" ? DEFAULT_PORT : Number(digits);
  if (port < 1 || port > 65_535) throw new InvalidAddressError("a server with a port from 1 to 65535");
  if (name.startsWith("[")) {
    const host = decoded(name.slice(1, -1), "the host");
    if (!isIPv6(host)) throw new InvalidAddressError("a server with a valid IPv6 address in brackets");
    return { host, port };
  }
  const host = NAME.test(name) ? name : domainToASCII(decoded(name, "the host"));
  if (!NAME.test(host)) throw new InvalidAddressError("a server with a valid host name or IP address");
  return { host, port };
}

function readCredentials(text: string): { readonly user: string; readonly pass: string | undefined } {
  if (/[\s/]/.test(text))
    throw new InvalidAddressError("a URL with %2F for a slash and %20 for a space in the user or password");
  const colon = text.indexOf(":");
  const what = "the user or password";
  if (colon < 0) return { user: decoded(text, what), pass: undefined };
  return { user: decoded(text.slice(0, colon), what), pass: decoded(text.slice(colon + 1), what) };
}

function decoded(text: string, what: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    throw new InvalidAddressError(`a URL with %25 for a percent sign in ${what}`);
  }
}
