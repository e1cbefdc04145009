const MAX_QUOTE_CHARS = 80;

/** Formats a value for an error message: on one line, truncated, and safe to print to a terminal. */
export function quote(value: unknown): string {
  if (typeof value === "bigint") return `${value}n`;
  // JSON has no NaN and no infinities.
  if (typeof value === "number") return String(value);
  if (typeof value === "function") return "a function";
  if (typeof value === "symbol") return "a symbol";
  let text: string;
  try {
    text = JSON.stringify(value) ?? String(value);
  } catch {
    text = Object.prototype.toString.call(value);
  }
  return text.length <= MAX_QUOTE_CHARS ? text : `${text.slice(0, MAX_QUOTE_CHARS - 1)}…`;
}
