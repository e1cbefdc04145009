import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { quote } from "../../kernel/errors/quote.ts";
import { isText } from "../../kernel/validation/text.ts";
import { HEADER_BYTES, HEARTBEAT_TOPIC } from "./protocol/wire.ts";

export interface Match<Route> {
  readonly route: Route;
  /** The part of the topic that `*` matched. */
  readonly key: string;
}

/** Finds the route of a topic. A pattern is a topic, or a prefix followed by `*`. */
export class Routes<Route> {
  readonly #byPattern = new Map<string, Route>();
  /** Longest first, so that `room:staff:*` wins over `room:*`. */
  readonly #prefixes: { readonly prefix: string; readonly route: Route }[] = [];

  /** @throws InvalidArgumentError if the pattern is invalid or already has a route */
  check(pattern: string): void {
    if (!isTopic(pattern) || pattern.slice(0, -1).includes("*")) {
      const expected = `a topic, or a prefix followed by *. It has at most ${HEADER_BYTES} bytes and is not "${HEARTBEAT_TOPIC}"`;
      throw new InvalidArgumentError("pattern", pattern, expected);
    }
    if (this.#byPattern.has(pattern)) {
      const message = `The pattern ${quote(pattern)} is already defined. Define each pattern once.`;
      throw new InvalidArgumentError("pattern", pattern, "a new pattern", message);
    }
  }

  /** @throws InvalidArgumentError like `check` */
  add(pattern: string, route: Route): void {
    this.check(pattern);
    this.#byPattern.set(pattern, route);
    if (!pattern.endsWith("*")) return;
    this.#prefixes.push({ prefix: pattern.slice(0, -1), route });
    this.#prefixes.sort((left, right) => right.prefix.length - left.prefix.length);
  }

  find(topic: string): Match<Route> | undefined {
    if (!isTopic(topic)) return undefined;
    const exact = topic.endsWith("*") ? undefined : this.#byPattern.get(topic);
    if (exact !== undefined) return { route: exact, key: "" };
    const found = this.#prefixes.find(({ prefix }) => topic.startsWith(prefix));
    return found && { route: found.route, key: topic.slice(found.prefix.length) };
  }
}

function isTopic(text: string): boolean {
  return isText(text, HEADER_BYTES) && text !== HEARTBEAT_TOPIC;
}
