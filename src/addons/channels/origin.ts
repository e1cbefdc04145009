import { InvalidArgumentError } from "../../kernel/errors.ts";
import { isOriginOf } from "../web/origin.ts";

interface AllowedOrigin {
  /** Undefined allows any scheme. */
  readonly scheme: string | undefined;
  /** Includes the port, unless it is the scheme's default. */
  readonly host: string;
  readonly isWildcard: boolean;
}

const ORIGIN = /^(?:([a-z][a-z0-9+.-]*):)?\/\/(\*\.)?([^/*@?#\s]+)$/;
const EXPECTED = 'a list of origins such as "https://example.com", "//example.com", "//*.example.com" or "*"';

/** True if a request may be served. A request without `Origin` is not from a page, so it cannot carry a victim's cookies. */
export type OriginCheck = (origin: string | undefined, host: string | undefined) => boolean;

/** @throws InvalidArgumentError */
export function originCheck(origins?: readonly string[]): OriginCheck {
  if (origins === undefined) return (origin, host) => origin === undefined || isOriginOf(origin, host);
  if (!Array.isArray(origins)) throw new InvalidArgumentError("origins", origins, EXPECTED);
  const allowed = origins.filter((origin) => origin !== "*").map(parseAllowed);
  if (origins.includes("*")) return () => true;
  return (origin) => {
    if (origin === undefined) return true;
    if (!URL.canParse(origin)) return false;
    const url = new URL(origin);
    return allowed.some(({ scheme, host, isWildcard }) => {
      if (scheme !== undefined && `${scheme}:` !== url.protocol) return false;
      return isWildcard ? url.host.endsWith(`.${host}`) : url.host === host;
    });
  };
}

function parseAllowed(text: unknown): AllowedOrigin {
  const [, scheme, wildcard, host] = ORIGIN.exec(String(text).toLowerCase()) ?? [];
  if (host === undefined) throw new InvalidArgumentError("origins", text, EXPECTED);
  return { scheme, host, isWildcard: wildcard !== undefined };
}
