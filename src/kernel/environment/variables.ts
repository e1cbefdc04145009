import { InvalidArgumentError } from "../errors/errors.ts";
import { stripBomAndNewline } from "../text/bom-and-newline.ts";

export type EnvVariables = Readonly<Record<string, string | undefined>>;

const QUOTED = /^(["'])(.*)\1$/s;
const SECRETS = ["ROLLCALL_SECRET", "ROLLCALL_TOKEN", "NATS_PASSWORD", "NATS_TOKEN"];

/**
 * Reads an environment variable. An empty value counts as unset, because compose files and systemd units omit variables that way.
 * Env files add line breaks and spaces, and `docker --env-file` keeps quotes. These are stripped where they cannot be intended.
 */
export function readVariable(variables: EnvVariables, name: string): string | undefined {
  const text = variables[name] ?? findMisnamed(variables).get(name);
  if (text === undefined || text === "") return undefined;
  // A blank secret or token is an error. Treating it as unset would turn off authentication.
  if (SECRETS.includes(name)) return stripBomAndNewline(text);
  return text.trim().replace(QUOTED, "$2").trim() || undefined;
}

/**
 * `node --env-file` keeps a byte order mark in the first name, with any comments, empty lines and `export` between the two. Node.js
 * 20 does the same with the line break after a line of blanks. Such a name counts as the name on its last line.
 */
function findMisnamed(variables: EnvVariables): ReadonlyMap<string, string | undefined> {
  const found = new Map<string, string | undefined>();
  for (const key of Object.keys(variables).filter((key) => /^[\uFEFF\n]/.test(key))) {
    const lastLine = key.slice(key.lastIndexOf("\n") + 1).trim();
    const name = lastLine.replace(/^export\s+/, "");
    if (/^[^#]/.test(name) && !found.has(name)) found.set(name, variables[key]);
  }
  return found;
}

/** Adds each misnamed variable under the name that it counts as, for programs that do not use `readVariable`. */
export function withRepairedNames(variables: EnvVariables): EnvVariables {
  return { ...Object.fromEntries(findMisnamed(variables)), ...variables };
}

/**
 * `node --env-file` reads UTF-16 as UTF-8. All that remains of such a file is one name, which begins with a replacement character
 * for each byte of the byte order mark.
 *
 * @throws InvalidArgumentError if the variables of an env file were lost that way
 */
export function checkEnvFileEncoding(variables: EnvVariables): void {
  if (!Object.keys(variables).some((key) => key.startsWith("\uFFFD\uFFFD"))) return;
  throw new InvalidArgumentError(
    "--env-file",
    undefined,
    "a file in UTF-8",
    "The file given to --env-file is in UTF-16, as PowerShell's > writes it, so Node.js has ignored its variables. Save it as UTF-8.",
  );
}

/** True if the string has surrounding whitespace or quotes, as env files often leave. */
export function isPadded(text: string): boolean {
  return text !== text.trim() || QUOTED.test(text);
}
