import { stripBomAndNewline } from "../text/bom-and-newline.ts";

export type EnvVariables = Readonly<Record<string, string | undefined>>;

const QUOTED = /^(["'])(.*)\1$/s;
const SECRETS = ["ROLLCALL_SECRET", "ROLLCALL_TOKEN", "NATS_PASSWORD", "NATS_TOKEN"];

/**
 * Reads an environment variable. An empty value counts as unset, because compose files and systemd units omit variables that way.
 * Env files add line breaks and spaces, and `docker --env-file` keeps quotes. These are stripped where they cannot be intended.
 */
export function readVariable(variables: EnvVariables, name: string): string | undefined {
  const text = variables[name] ?? findMisnamed(variables, name);
  if (text === undefined || text === "") return undefined;
  // A blank secret or token is an error. Treating it as unset would turn off authentication.
  if (SECRETS.includes(name)) return stripBomAndNewline(text);
  return text.trim().replace(QUOTED, "$2").trim() || undefined;
}

/**
 * `node --env-file` keeps a byte order mark in the first name, with any comments, empty lines and `export` between the two. Node.js
 * 20 does the same with the line break after a line of blanks. Such a name counts as the name on its last line.
 */
function findMisnamed(variables: EnvVariables, name: string): string | undefined {
  const lastLineOf = (key: string): string => key.slice(key.lastIndexOf("\n") + 1).trim();
  const isMeant = (key: string): boolean =>
    /^[\uFEFF\n]/.test(key) && lastLineOf(key).replace(/^export\s+/, "") === name;
  const key = Object.keys(variables).find(isMeant);
  return key === undefined ? undefined : variables[key];
}

/** True if the string has surrounding whitespace or quotes, as env files often leave. */
export function isPadded(text: string): boolean {
  return text !== text.trim() || QUOTED.test(text);
}
