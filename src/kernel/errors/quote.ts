const MAX_QUOTE_CHARS = 80;
/** The login of a URL. Bounded, so that the search stays linear. */
const URL_LOGIN = /:\/\/[^\s"]{1,512}@/g;

/**
 * Formats a name or key for an error message: on one line, truncated, without the login of a URL, and safe to print to a terminal.
 * Any other value may be a secret: use `describe-value.ts` for it.
 */
export function quote(value: unknown): string {
  if (typeof value === "bigint") return `${value}n`;
  // JSON has no NaN and no infinities.
  if (typeof value === "number") return String(value);
  if (typeof value === "function") return "a function";
  if (typeof value === "symbol") return "a symbol";
  const text = textOf(value).slice(0, 1_024).replaceAll(URL_LOGIN, "://(hidden)@");
  return text.length <= MAX_QUOTE_CHARS ? text : `${text.slice(0, MAX_QUOTE_CHARS - 1)}…`;
}

function textOf(value: unknown): string {
  try {
    return JSON.stringify(value) ?? String(value);
  } catch {
    return Object.prototype.toString.call(value);
  }
}
