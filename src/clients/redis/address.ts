/** A Redis server as users write it: `redis://user:password@host:port/2`, `rediss://…`, `host:port`, IPv6 in brackets. */
export interface RedisAddress {
  readonly host: string;
  readonly port: number;
  /** The number of the logical database. Default 0. */
  readonly database: number;
  /** Which addresses of the host are dialled. 0: all of them. */
  readonly family: 0 | 4 | 6;
  readonly tls: boolean;
  readonly user: string | undefined;
  readonly password: string | undefined;
  /** Host, port and any database, as errors and logs show it: without any password. */
  readonly text: string;
}

const DEFAULT_PORT = 6379;
/** Those of a line in front of a URL; and host, port and database after it. */
const SCHEME = /^(?:([a-z][a-z0-9+.-]*):)?\/\//i;
const PLACE = /^(\[[^\]]*\]|[^:/]*)(?::([^/]*))?(?:\/(.*))?$/;
const HOST = /^(?:\[[0-9a-f:.]+\]|(?!\d+$)[a-z0-9_](?:[a-z0-9._-]*[a-z0-9_])?\.?)$/i;

/** Undefined for what is no such address. */
export function parseRedisAddress(text: string): RedisAddress | undefined {
  const read = readRedisAddress(text);
  return "wrong" in read ? undefined : read;
}

/** @returns or what is wrong with it, in words that show nothing of a password */
export function readRedisAddress(text: string): RedisAddress | { readonly wrong: string } {
  // As in all URLs, line breaks mean nothing: a password that was read from a file ends in one.
  const whole = text.replace(/[\t\r\n]/g, "").trim();
  if (/^(?:unix:|\/(?!\/))/i.test(whole))
    return { wrong: "Unix sockets cannot be used, because every machine has its own." };
  const [scheme = "", protocol = "redis"] = SCHEME.exec(whole) ?? [];
  const [, tls] = /^(?:redis|valkey)(s?)$/i.exec(protocol) ?? [];
  if (tls === undefined) return { wrong: `It must start with redis:// or rediss://, not ${protocol}://.` };
  const rest = whole.slice(scheme.length);
  // The last one: whatever stands before it belongs to the password.
  const at = rest.lastIndexOf("@");
  const credentials = readCredentials(rest.slice(0, Math.max(0, at)));
  if ("wrong" in credentials) return credentials;
  const [place = "", query = ""] = rest.slice(at + 1).split(/\?(.*)/);
  const options = new URLSearchParams(query);
  const family = options.get("family") ?? "0";
  if (family !== "0" && family !== "4" && family !== "6")
    return { wrong: "The option family must be 0, 4 or 6." };
  const other = [...options.keys()].find((key) => key !== "family" && key !== "db");
  if (other !== undefined) return { wrong: `Unknown option "${other}". Known options: family, db.` };
  const [, host = "", port = `${DEFAULT_PORT}`, path = ""] = PLACE.exec(place) ?? [];
  if (/^[^[\]/]*:[^/]*:/.test(place)) return { wrong: "Put an IPv6 address in brackets, as in [::1]:6379." };
  if (!HOST.test(host))
    return { wrong: host === "" ? "The host is missing." : "The host must be a name or an IP address." };
  if (!/^\d{1,5}$/.test(port) || Number(port) < 1 || Number(port) > 65_535)
    return { wrong: "The port must be a number from 1 to 65535." };
  const database = path === "" ? (options.get("db") ?? "0") : path;
  if (!/^\d{1,5}$/.test(database)) return { wrong: "The database must be a number." };
  const name = host.toLowerCase();
  // With the dot that ends a full name or without, it is the same server.
  const shown = `${name.replace(/\.$/, "")}:${Number(port)}`;
  return {
    host: name.startsWith("[") ? name.slice(1, -1) : name,
    port: Number(port),
    database: Number(database),
    family: family === "4" ? 4 : family === "6" ? 6 : 0,
    tls: tls !== "",
    ...credentials,
    text: Number(database) === 0 ? shown : `${shown}/${Number(database)}`,
  };
}

/** A password alone is written `:password@`, as in all Redis URLs: what stands before the colon is a user. */
function readCredentials(text: string): Pick<RedisAddress, "user" | "password"> | { readonly wrong: string } {
  const colon = text.indexOf(":");
  // A user without a password cannot log in, so something else was meant.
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
