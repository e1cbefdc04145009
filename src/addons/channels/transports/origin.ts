import type { IncomingMessage } from "node:http";
import { InvalidArgumentError } from "../../../kernel/errors/errors.ts";
import { isOriginOf } from "../../web/origin.ts";

interface AllowedOrigin {
  /** Undefined allows any scheme. */
  readonly scheme: string | undefined;
  /** Includes the port, unless it is the scheme's default. */
  readonly host: string;
  readonly isWildcard: boolean;
}

const ORIGIN = /^(?:([a-z][a-z0-9+.-]*):)?\/\/(\*\.)?([^/*@?#\s]+)$/;
const EXPECTED = 'a list of origins such as "https://example.com", "//example.com", "//*.example.com" or "*"';

/** The values of `Sec-Fetch-Mode` for images, scripts, frames and links. Such requests have cookies, but no `Origin`. */
const UNREADABLE_MODES = new Set<unknown>(["no-cors", "navigate"]);

/** `listed` means that `origins` names the page. Only such a page may poll with cookies from another origin. */
export type OriginVerdict = "listed" | "allowed" | "refused";

export const REFUSED_ORIGIN_WARNING =
  "A page of another origin was refused. To allow it, list it in `origins`.";

export type OriginCheck = (request: Pick<IncomingMessage, "headers" | "socket">) => OriginVerdict;

/** @throws InvalidArgumentError */
export function originCheck(origins?: readonly string[]): OriginCheck {
  if (origins !== undefined && !Array.isArray(origins))
    throw new InvalidArgumentError("origins", origins, EXPECTED);
  const listed = origins?.filter((origin) => origin !== "*").map(parseAllowed);
  const allowsAny = origins?.includes("*") === true;
  return ({ headers, socket }) => {
    const { origin } = headers;
    if (origin === undefined) return UNREADABLE_MODES.has(headers["sec-fetch-mode"]) ? "refused" : "allowed";
    if (listed !== undefined) {
      if (isListed(origin, listed)) return "listed";
      return allowsAny ? "allowed" : "refused";
    }
    // The scheme cannot be required to match: behind a proxy, the request's own is not the one that the browser used.
    if (!isOriginOf(origin, headers.host)) return "refused";
    // Anybody on the network can forge a page without TLS.
    return origin.startsWith("http:") && hasTls({ headers, socket }) ? "refused" : "allowed";
  };
}

/** Of several proxies, the first is the one that the browser has reached. */
function hasTls({ headers, socket }: Parameters<OriginCheck>[0]): boolean {
  const scheme = headers["x-forwarded-proto"] ?? /^[^,]*\bproto="?(\w+)/i.exec(headers.forwarded ?? "")?.[1];
  return Reflect.get(socket, "encrypted") === true || /^(https|wss)\b/i.test(String(scheme));
}

function isListed(origin: string, listed: readonly AllowedOrigin[]): boolean {
  if (!URL.canParse(origin)) return false;
  const url = new URL(origin);
  return listed.some(({ scheme, host, isWildcard }) => {
    if (scheme !== undefined && `${scheme}:` !== url.protocol) return false;
    return isWildcard ? url.host.endsWith(`.${host}`) : url.host === host;
  });
}

function parseAllowed(text: unknown): AllowedOrigin {
  const [, scheme, wildcard, host] = ORIGIN.exec(String(text).toLowerCase()) ?? [];
  if (host === undefined) throw new InvalidArgumentError("origins", text, EXPECTED);
  return { scheme, host, isWildcard: wildcard !== undefined };
}
