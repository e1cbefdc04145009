import { existsSync, readFileSync, realpathSync } from "node:fs";
import { dirname, join, resolve, sep } from "node:path";
import { packagesOf } from "../kernel/internal-symbols.ts";
import { isText } from "../kernel/validation/text.ts";
import type { NodePackage } from "../monitor/membership-types.ts";
import type { NodeOptions } from "../node/options.ts";
import { mainScript } from "./program-name.ts";

/** All programs without a package.json count as this one package. */
const NO_PACKAGE = "(no package.json)";

/** The end of a folder's path that identifies it. It fits a text on the wire, whatever the characters. */
const MAX_FOLDER_CHARS = 160;

/** Returns what a node on the embedded bus tells other nodes about its package. */
export function packageOfNode(options: NodeOptions): NodePackage | undefined {
  const packages = packagesOf(options);
  // Only the cluster `default` can have nodes without a cluster name.
  if (packages === "any" || options.cluster !== "default") return undefined;
  const [script, cwd] = [mainScript(), realPath(".")];
  return {
    name: packageName(script, cwd),
    workspace: workspaceOf(script, cwd),
    isExclusive: packages === "own",
  };
}

/** Returns the `name` of the nearest package.json that has one, or else the folder of the nearest package.json. */
export function packageName(script: string | undefined, cwd: string): string {
  let nameless: string | undefined;
  for (let folder = programPath(script, cwd); ; folder = dirname(folder)) {
    const file = join(folder, "package.json");
    const name = manifestIn(file)?.name;
    if (isText(name)) return name;
    if (existsSync(file)) nameless ??= idOf(folder);
    if (folder === dirname(folder)) return nameless ?? NO_PACKAGE;
  }
}

/** Returns the nearest folder that is the root of a monorepo, for npm, Yarn, Bun or pnpm. */
export function workspaceOf(script: string | undefined, cwd: string): string | undefined {
  for (let folder = programPath(script, cwd); ; folder = dirname(folder)) {
    const hasWorkspaces = manifestIn(join(folder, "package.json"))?.workspaces !== undefined;
    if (hasWorkspaces || existsSync(join(folder, "pnpm-workspace.yaml"))) return idOf(folder);
    if (folder === dirname(folder)) return undefined;
  }
}

function idOf(folder: string): string {
  return folder.slice(-MAX_FOLDER_CHARS).toWellFormed();
}

/** A tool such as `next` runs from node_modules. Its project is the folder above that, or in a monorepo the working directory. */
function programPath(script: string | undefined, cwd: string): string {
  if (script === undefined) return cwd;
  const [path = "", installed] = realPath(resolve(cwd, script)).split(`${sep}node_modules${sep}`);
  return installed !== undefined && cwd.startsWith(path + sep) ? cwd : path;
}

function realPath(path: string): string {
  try {
    return realpathSync(path);
  } catch {
    // `node app` runs app.js, and a deploy may have deleted the folder.
    return path;
  }
}

function manifestIn(file: string): { readonly name?: unknown; readonly workspaces?: unknown } | undefined {
  try {
    // Trimming removes a byte order mark.
    return JSON.parse(readFileSync(file, "utf8").trim());
  } catch {
    return undefined;
  }
}
