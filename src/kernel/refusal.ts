import { looseFields } from "./unknown-fields.ts";

/** A chain of causes may be circular. */
const MAX_NESTED_CALLS = 10;

interface Refusal {
  readonly code: "REFUSED";
  readonly message: unknown;
}

/** Returns the `REFUSED` error that the application has thrown, here or in an object, service or process that it has called. */
export function refusalIn(error: unknown): Refusal | undefined {
  let thrown = error;
  for (let depth = 0; depth <= MAX_NESTED_CALLS; depth += 1) {
    const { cause, code } = looseFields<"cause" | "code">(thrown);
    if (code !== "CALL_FAILED") return code === "REFUSED" ? (thrown as Refusal) : undefined;
    thrown = cause;
  }
  return undefined;
}
