import { groupOf } from "../api/inside.ts";
import type { ClusterNode, Key, ObjectAddress } from "../index.ts";
import { CommandError, EXIT } from "./exit-codes.ts";
import { looksLikeJson } from "./message.ts";

/** The definition of the `--object` flag, shared by all commands that accept it. */
export const OBJECT_FLAG = ["--object <type>", "the name is the key of an object of this type"] as const;

/**
 * Builds the address of an object from command-line arguments.
 *
 * @param key a string, or a JSON array of strings
 * @throws CommandError if no node hosts the type, because the call would never be answered
 */
export function objectAddress({ groups }: ClusterNode, type: string, key: string): ObjectAddress {
  if (type === "" || groups.count(groupOf(type)) === 0)
    throw new CommandError(EXIT.noTarget, `No node hosts objects of type ${JSON.stringify(type)}.`);
  return { object: type, key: keyOf(key) };
}

/** Accepts either the name of a call, or a whole `{ call, args }` message. */
export function objectMessage(message: unknown): unknown {
  return typeof message === "string" ? { call: message } : message;
}

function keyOf(text: string): Key {
  try {
    const parts: unknown = text.startsWith("[") ? JSON.parse(text) : undefined;
    if (Array.isArray(parts) && parts.every((part) => typeof part === "string")) return parts;
  } catch {
    // Not JSON, although it starts like an array. Use it as a plain string.
  }
  if (text.includes("[") && looksLikeJson(text))
    process.stderr.write(
      "rollcall: The key is not a JSON array of strings and is used as a single string.\n",
    );
  return text;
}
