// Not the main module: tsx resolves that to an `index.ts` that the package ships without its imports.
import { compare } from "fast-json-patch/commonjs/duplex.js";
import { applyPatch, type Operation } from "../client/patch.ts";

/** Each operation copies the containers on its path, so a long patch would take quadratic time. */
const MAX_OPERATIONS = 50;
/** The patch libraries of other clients mishandle these keys. */
const UNSAFE_KEY = /"(?:-|__proto__|constructor|prototype)":/;
const UNSAFE_PATH = /\/(?:-|__proto__|constructor|prototype)["/]/;

/**
 * Returns an RFC 6902 patch as JSON, or undefined if the whole value should be sent. The patch is tried with the client's code,
 * because a patch can change the order of keys.
 *
 * @param afterJson `after` as JSON
 */
export function patchBetween(before: unknown, after: unknown, afterJson: string): string | undefined {
  if (typeof before !== "object" || before === null || typeof after !== "object" || after === null)
    return undefined;
  try {
    const operations = compare(before, after);
    if (operations.length > MAX_OPERATIONS) return undefined;
    const json = JSON.stringify(operations);
    if (json.length >= afterJson.length || UNSAFE_PATH.test(json) || UNSAFE_KEY.test(afterJson))
      return undefined;
    const patched: unknown = applyPatch(before, JSON.parse(json) as Operation[]);
    return JSON.stringify(patched) === afterJson ? json : undefined;
  } catch {
    return undefined;
  }
}
