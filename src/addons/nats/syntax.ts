import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { checkText } from "../../kernel/validation/text.ts";

/** NATS closes a connection that sends a protocol line of over 4 KiB. */
const MAX_BYTES = 512;
const TOKEN = String.raw`[^\s\p{Cc}.*>]+`;
const NUMBER = String.raw`(0|[1-9]\d*)`;
const PRERELEASE = String.raw`(${NUMBER}|\d*[a-z-][\da-z-]*)`;
const dotted = (part: string): string => String.raw`${part}(\.${part})*`;

const SYNTAX = {
  name: [/^[\w-]+$/, 'made of letters, digits, "_" and "-"'],
  subject: [new RegExp(`^${dotted(TOKEN)}$`, "u"), "a NATS subject without wildcards"],
  wildcard: [
    new RegExp(String.raw`^((${TOKEN}|\*)\.)*(${TOKEN}|\*|>)$`, "u"),
    'a NATS subject, such as "orders.>"',
  ],
  version: [
    new RegExp(
      String.raw`^${NUMBER}(\.${NUMBER}){2}(-${dotted(PRERELEASE)})?(\+${dotted("[0-9a-z-]+")})?$`,
      "i",
    ),
    'a SemVer version, such as "1.0.0"',
  ],
} as const;

/** @throws InvalidArgumentError */
export function checkSyntax(kind: keyof typeof SYNTAX, value: unknown, path: string = kind): string {
  const [pattern, expected] = SYNTAX[kind];
  const text = checkText(value, path, MAX_BYTES);
  if (!pattern.test(text)) throw new InvalidArgumentError(path, value, expected);
  return text;
}
