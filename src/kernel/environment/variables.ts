import { stripBomAndNewline } from "../text/bom-and-newline.ts";

export type EnvVariables = Readonly<Record<string, string | undefined>>;

const QUOTED = /^(["'])(.*)\1$/s;
const SECRETS = ["ROLLCALL_SECRET", "ROLLCALL_TOKEN", "NATS_PASSWORD", "NATS_TOKEN"];

/**
 * Reads an environment variable. An empty value counts as unset, because compose files and systemd units omit variables that way.
 * Env files add line breaks and spaces, and `docker --env-file` keeps quotes. These are stripped where they cannot be intended.
 */
export function readVariable(variables: EnvVariables, name: string): string | undefined {
  const text = variables[name];
  if (text === undefined || text === "") return undefined;
  // A blank secret or token is an error. Treating it as unset would turn off authentication.
  if (SECRETS.includes(name)) return stripBomAndNewline(text);
  return text.trim().replace(QUOTED, "$2").trim() || undefined;
}

/** True if the string has surrounding whitespace or quotes, as env files often leave. */
export function isPadded(text: string): boolean {
  return text !== text.trim() || QUOTED.test(text);
}
