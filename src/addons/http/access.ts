import { isIP } from "node:net";
import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { isOriginOf } from "../web/origin.ts";
import { ServiceError } from "../web/problem.ts";
import { isSameSecret } from "./secrets.ts";

/**
 * The permission level of a token. `write` includes `read`, and `admin` includes both. No token may send to Rollcall's internal
 * processes or their groups. Only admins see the topics and presence lists of channels, and the rooms of Socket.IO. In a cluster
 * with channels, the same goes for `/v1/inspect` and the keys of objects that failed to start, because both can show topics.
 */
export type AccessScope = "read" | "write" | "admin";

/** A bearer token and its permission. */
export interface AccessToken {
  /** What a client with this token may do. */
  readonly scope: AccessScope;
  /** At least 16 printable characters, without commas, and with equals signs only at the end. */
  readonly token: string;
}

/** The request headers that access control depends on. */
interface Credentials {
  readonly authorization: string | undefined;
  readonly host: string | undefined;
  readonly origin: string | undefined;
}

interface AccessOptions {
  readonly tokens: readonly AccessToken[];
  /** True if the service has made its own token. A refusal then says where to find it. */
  readonly hasOwnToken?: boolean;
  /** True if the service listens on a loopback address only. */
  readonly isLoopback: boolean;
  /** Allowed `Host` names, in addition to `localhost` and IP addresses. */
  readonly hosts: readonly string[];
  /** Allowed `Origin` values for requests from browsers. */
  readonly origins: readonly string[];
}

const RANK: Readonly<Record<AccessScope, number>> = { read: 1, write: 2, admin: 3 };
const MIN_TOKEN_CHARS = 16;
/** Printable ASCII without commas. Equals signs are allowed only at the end, as in base64. */
const TOKEN = /^[\x21-\x2b\x2d-\x3c\x3e-\x7e]+=*$/;
const SCOPED_TOKEN = /^([^=]*)=([^=]+=*)$/;
const BEARER = /^bearer +(\S+)$/i;
const EXPECTED_TOKENS = `one token (with all rights), or several such as "read=…,write=…,admin=…". A token has at least ${MIN_TOKEN_CHARS} printable characters, no commas, and equals signs only at its end`;
const WHERE_OWN_TOKEN_IS =
  "This server makes a new token at each start. `rollcall serve` prints a link with it, and `startService` returns it as `token`.";

/**
 * Parses the format of `ROLLCALL_TOKEN`: `read=…,admin=…`, or a single admin token.
 *
 * @throws InvalidArgumentError for an unknown permission or a malformed token
 */
export function parseTokens(text: string): readonly AccessToken[] {
  return text.split(",").map((part) => {
    const [, scope = "admin", token = part] = SCOPED_TOKEN.exec(part.trim()) ?? [];
    if (!Object.hasOwn(RANK, scope)) throw new InvalidArgumentError("token", "(hidden)", EXPECTED_TOKENS);
    return { scope: scope as AccessScope, token: checkToken(token) };
  });
}

/**
 * Validates a token.
 *
 * @returns the trimmed token, because files and Kubernetes secrets often end with a line break
 */
export function checkToken(candidate: string): string {
  const token = candidate.trim();
  if (token.length >= MIN_TOKEN_CHARS && TOKEN.test(token)) return token;
  throw new InvalidArgumentError("token", "(hidden)", EXPECTED_TOKENS);
}

/** Returns the permission that a request needs, or undefined if it needs no token. */
export function requiredScope(method: string, path: string): AccessScope | undefined {
  if (!path.startsWith("/v1/")) return path === "/metrics" ? "read" : undefined;
  if (path.startsWith("/v1/states") || path === "/v1/inspect") return "admin";
  if (path.startsWith("/v1/sessions")) return "write";
  if (method === "GET" || method === "HEAD") return "read";
  return method === "DELETE" ? "admin" : "write";
}

/** Authorizes requests. With `tokens: false`, which only loopback allows, there are none, and all local clients may read and write. */
export class AccessControl {
  readonly #options: AccessOptions;

  constructor(options: AccessOptions) {
    this.#options = options;
  }

  /** @throws ServiceError if the request lacks the `needed` permission */
  check(needed: AccessScope, credentials: Credentials): void {
    this.checkHostAndOrigin(credentials);
    const { tokens } = this.#options;
    if (tokens.length === 0 && needed !== "admin") return;
    const candidate = BEARER.exec(credentials.authorization ?? "")?.[1];
    if (candidate === undefined)
      throw this.#unauthenticated(
        `This request needs a token that allows ${needed}. Send it as Authorization: Bearer …`,
      );
    const rank = this.#rankOf(candidate);
    if (rank === 0) throw this.#unauthenticated("The token is unknown.");
    if (rank < RANK[needed]) throw new ServiceError("FORBIDDEN", `The token does not allow ${needed}.`);
  }

  /**
   * Checks `Host` and `Origin`. Any web page can send requests to its visitor's machine, even under its own name by DNS
   * rebinding.
   *
   * @throws ServiceError if the host name or origin is not allowed
   */
  checkHostAndOrigin({ host, origin }: Credentials): void {
    if (!this.#isAllowedHost(host))
      throw new ServiceError(
        "FORBIDDEN",
        "This host name is not allowed. Allow it with --allow-host (`hosts`).",
      );
    if (origin === undefined || this.#options.origins.includes(origin)) return;
    if (isOriginOf(origin, host)) return;
    throw new ServiceError(
      "FORBIDDEN",
      "Pages of this origin are not allowed. Allow them with --allow-origin (`origins`).",
    );
  }

  /** True for an admin's token, and for every request to a service without tokens. */
  isAdminOrOpen(authorization: string | undefined): boolean {
    const candidate = BEARER.exec(authorization ?? "")?.[1] ?? "";
    return this.#options.tokens.length === 0 || this.#rankOf(candidate) === RANK.admin;
  }

  #unauthenticated(why: string): ServiceError {
    return new ServiceError(
      "UNAUTHENTICATED",
      this.#options.hasOwnToken ? `${why} ${WHERE_OWN_TOKEN_IS}` : why,
    );
  }

  #rankOf(candidate: string): number {
    let rank = 0;
    // Compare with every token, even after a match, so that timing reveals nothing.
    for (const { scope, token } of this.#options.tokens)
      if (isSameSecret(token, candidate)) rank = Math.max(rank, RANK[scope]);
    return rank;
  }

  #isAllowedHost(host: string | undefined): boolean {
    const { hosts, isLoopback, tokens } = this.#options;
    // A malicious page has no token, and a service for other machines cannot know all of its host names.
    if (!isLoopback && tokens.length > 0 && hosts.length === 0) return true;
    // Only HTTP/1.0 omits `Host`, and no browser uses it.
    if (host === undefined) return true;
    // Strip the port, and the trailing dot of a fully qualified name.
    const name = host.replace(/\.?(?::\d*)?$/, "").toLowerCase();
    // IP addresses are safe, because DNS rebinding needs a host name.
    return name === "localhost" || isIP(name.replace(/^\[(.*)\]$/, "$1")) !== 0 || hosts.includes(name);
  }
}
