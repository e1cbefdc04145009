import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { checkText } from "../../kernel/validation/text.ts";
import type { Selector } from "../../runtime/types.ts";
import { checkMethodOptions, keysOf } from "../../runtime/waiting/wait-options.ts";

const SELECTOR_KEYS = keysOf<Selector>({ prefix: true });

/** @throws InvalidArgumentError */
export function toPrefix(selector: Selector | undefined, method: string): string {
  if (selector === undefined) return "";
  const prefix = checkMethodOptions(selector, method, SELECTOR_KEYS)?.prefix;
  if (typeof prefix !== "string") throw new InvalidArgumentError("prefix", prefix, "a string");
  return prefix;
}

/** Checks what a watch observes: everything, one key, or the keys with a prefix. @throws InvalidArgumentError */
export function toWatched(what: string | Selector | undefined, path: string): string | Selector | undefined {
  if (what === undefined) return undefined;
  const isSelector = typeof what === "object" && what !== null && "prefix" in what;
  return isSelector ? { prefix: toPrefix(what, "watch") } : checkText(what, path);
}
