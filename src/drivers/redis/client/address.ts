import { mayBeSecret } from "../../../clients/options.ts";
import { HIDDEN } from "../../../kernel/errors/describe-value.ts";

/** A Redis server as users write it: `redis://user:password@host:port/2`, `rediss://…`, `host:port`, IPv6 in brackets. */
export interface RedisAddress {
  readonly host: string;
  readonly port: number;
  /** The number of the logical database. Default 0. */
  readonly database: number;
  /** The IP version to connect with, or 0 for either. */
  readonly family: 0 | 4 | 6;
  readonly tls: boolean;
  readonly user: string | undefined;
  readonly password: string | undefined;
  /** Host, port and database for errors and logs, without the password, or a host that may be one. */
  readonly text: string;
  /** Equal for two addresses of the same database. Lease servers store it, so its form must not change. */
  readonly key: string;
}

const DEFAULT_PORT = 6379;
/** Patterns for the parts of a URL: its scheme, its `host:port/database`, and a valid host. */
const SCHEME = /^(?:([a-z][a-z0-9+.-]*):)?\/\//i;
const HOST_PORT_DB = /^(\[[^\]]*\]|[^:/]*)(?::([^/]*))?(?:\/(.*))?$/;
const HOST = /^(?:\[[0-9a-f:.]+\]|(?!\d+$)[a-z0-9_](?:[a-z0-9._-]*[a-z0-9_])?\.?)$/i;

/** Parses a Redis address. Returns undefined if it is invalid. */
export function parseRedisAddress(text: string): RedisAddress | undefined {
  const read = readRedisAddress(text);
  return "wrong" in read ? undefined : read;
}

/** @returns the address, or a description of the problem that never reveals the password */
export function readRedisAddress(text: string): RedisAddress | { readonly wrong: string } {
  // Ignore line breaks, as URL parsers do. A password that was read from a file often ends in one.
  const whole = text.replace(/[\t\r\n]/g, "").trim();
  if (/^(?:unix:|\/(?!\/))/i.test(whole))
    return { wrong: "Unix sockets cannot be used, because every machine has its own." };
  const [scheme = "", protocol = "redis"] = SCHEME.exec(whole) ?? [];
  const [, tls] = /^(?:redis|valkey)(s?)$/i.exec(protocol) ?? [];
  if (tls === undefined) return { wrong: `It must start with redis:// or rediss://, not ${protocol}://.` };
  const rest = whole.slice(scheme.length);
  // Split at the last `@`, because the password may contain one.
  const at = rest.lastIndexOf("@");
  const credentials = readCredentials(rest.slice(0, Math.max(0, at)));
  if ("wrong" in credentials) return credentials;
  const [hostPort = "", query = ""] = rest.slice(at + 1).split(/\?(.*)/);
  const options = new URLSearchParams(query);
  const family = options.get("family") ?? "0";
  if (family !== "0" && family !== "4" && family !== "6")
    return { wrong: "The option family must be 0, 4 or 6." };
  const other = [...options.keys()].find((key) => key !== "family" && key !== "db");
  if (other !== undefined) {
    // What follows a question mark may also be the rest of a password.
    const name = /^[a-z_]{1,24}$/i.test(other) && query.includes(`${other}=`) ? ` "${other}"` : "";
    return { wrong: `Unknown option${name}. Known options: family, db.` };
  }
  const [, host = "", givenPort, path = ""] = HOST_PORT_DB.exec(hostPort) ?? [];
  const port = givenPort ?? `${DEFAULT_PORT}`;
  if (/^[^[\]/]*:[^/]*:/.test(hostPort))
    return { wrong: "Put an IPv6 address in brackets, as in [::1]:6379." };
  if (!HOST.test(host))
    return { wrong: host === "" ? "The host is missing." : "The host must be a name or an IP address." };
  if (!/^\d{1,5}$/.test(port) || Number(port) < 1 || Number(port) > 65_535)
    return { wrong: "The port must be a number from 1 to 65535." };
  const database = path === "" ? (options.get("db") ?? "0") : path;
  if (!/^\d{1,5}$/.test(database)) return { wrong: "The database must be a number." };
  const name = host.toLowerCase();
  // A fully qualified name refers to the same server with or without its trailing dot.
  const server = name.replace(/\.$/, "");
  const place = Number(database) === 0 ? `${Number(port)}` : `${Number(port)}/${Number(database)}`;
  const isInPlainUrl = scheme !== "";
  const isHidden =
    !host.startsWith("[") && mayBeSecret(host, { hasPort: givenPort !== undefined, isInPlainUrl });
  return {
    host: name.startsWith("[") ? name.slice(1, -1) : name,
    port: Number(port),
    database: Number(database),
    family: family === "4" ? 4 : family === "6" ? 6 : 0,
    tls: tls !== "",
    ...credentials,
    text: `${isHidden ? HIDDEN : server}:${place}`,
    key: `${server}:${place}`,
  };
}

/** Parses `user:password`. As in all Redis URLs, a password without a user is written `:password@`. */
function readCredentials(text: string): Pick<RedisAddress, "user" | "password"> | { readonly wrong: string } {
  const colon = text.indexOf(":");
  // A user cannot log in without a password, so this must be a mistake.
  if (text !== "" && colon < 0)
    return { wrong: "The user has no password. Write a password without a user as :password@host." };
  try {
    const user = decodeURIComponent(text.slice(0, Math.max(0, colon)));
    const password = decodeURIComponent(text.slice(colon + 1));
    return { user: user === "" ? undefined : user, password: password === "" ? undefined : password };
  } catch {
    return { wrong: "Write a percent sign in the user or password as %25." };
  }
}
