import { dirname, join } from "node:path/posix";
import { parseSync } from "vite";
import { ADDON_IMPORTS, ADDONS, GROUPING_FOLDERS, LAYERS, NODE_TYPE, SIDEWAYS, TOP } from "./layers.ts";

/** One violation of a style rule, with its location. */
export interface Violation {
  readonly file: string;
  readonly what: string;
  readonly line: number;
}

/** `library` applies all style rules. `around` applies only those that also suit tests, benchmarks and examples. */
export type Strictness = "library" | "around";

/**
 * Identifiers that are banned outside strings and comments. Timers, randomness and locale-dependent order would make
 * the state machines nondeterministic.
 */
const BANNED_WORDS = new Set([
  "setTimeout",
  "setInterval",
  "setImmediate",
  "randomUUID",
  "randomBytes",
  "randomInt",
  "getRandomValues",
  "localeCompare",
  "hrtime",
]);
const BANNED_MEMBERS = new Set(["Date.now", "performance.now", "Math.random"]);
const BANNED_MODULES = new Map([
  ["events", "node:events"],
  ["timers", "node:timers"],
  ["timers/promises", "node:timers"],
  ["perf_hooks", "node:perf_hooks"],
]);
/**
 * A user's bundler may remove a call to one of these globals if its result is unused, even if the call exists to throw
 * on bad input.
 */
const PURE_GLOBALS =
  /^((de|en)codeURI(Component)?|atob|btoa|structuredClone|URL|URLSearchParams|RegExp|JSON|BigInt|Number|String|Date|Intl|Buffer|TextDecoder|\w*Array)$/;
/** The strings are split so that this file does not break its own rule. */
const BANNED_NOTES = ["TO" + "DO", "FIX" + "ME", "@ts-" + "nocheck", "@ts-" + "expect-error"];
/** The style rules that also apply to tests, benchmarks and examples. */
const BANNED_EVERYWHERE = new Set(["Math.random", "export *", ...BANNED_NOTES]);

/** @param file path from the root of the repository, with slashes */
export function findViolations(file: string, source: string, strictness: Strictness): readonly Violation[] {
  const { program, comments, errors } = parseSync(file, source);
  if (errors.length > 0) throw new Error(`${file} cannot be parsed: ${errors[0]?.message}`);
  const lineOf = lineCounter(source);
  const violations: Violation[] = [];
  const report = (what: string, at: number) => {
    if (strictness === "library" || BANNED_EVERYWHERE.has(what))
      violations.push({ file, what, line: lineOf(at) });
  };
  for (const note of BANNED_NOTES) {
    for (const { value, start } of comments) if (value.includes(note)) report(note, start);
  }
  visit(program as unknown as SyntaxNode, (node) => {
    for (const what of violationsOfNode(node, file)) report(what, node.start);
  });
  return violations;
}

/** Returns the names of the packages that a file imports, without Node.js built-ins. */
export function packagesImported(file: string, source: string): readonly string[] {
  const names: string[] = [];
  visit(parseSync(file, source).program as unknown as SyntaxNode, (node) => {
    const specifier = moduleOf(node);
    if (specifier === undefined || specifier.startsWith(".") || specifier.startsWith("node:")) return;
    names.push(specifier.split("/", specifier.startsWith("@") ? 2 : 1).join("/"));
  });
  return names;
}

export interface SyntaxNode {
  readonly type: string;
  readonly start: number;
  readonly end: number;
  readonly [part: string]: unknown;
}

const FUNCTIONS = new Set(["FunctionDeclaration", "FunctionExpression", "ArrowFunctionExpression"]);

function violationsOfNode(node: SyntaxNode, file: string): readonly string[] {
  switch (node.type) {
    case "Identifier":
      return BANNED_WORDS.has(nameOf(node)) ? [nameOf(node)] : [];
    case "MemberExpression": {
      const member = `${nameOf(node["object"])}.${nameOf(node["property"])}`;
      return BANNED_MEMBERS.has(member) ? [member] : [];
    }
    case "ExpressionStatement":
      return isRemovable(node["expression"] as SyntaxNode) ? ["unused result"] : [];
    case "NewExpression":
    case "CallExpression":
      return breachesOfCall(node);
    case "ExportAllDeclaration":
      return ["export *", ...breachesOfImport(moduleOf(node), file)];
    default:
      return breachesOfImport(moduleOf(node), file);
  }
}

function isRemovable(expression: SyntaxNode): boolean {
  if (expression["operator"] === "void") return isRemovable(expression["argument"] as SyntaxNode);
  if (expression.type === "MemberExpression") return true;
  if (expression.type !== "CallExpression" && expression.type !== "NewExpression") return false;
  const callee = expression["callee"] as SyntaxNode;
  const hasCallback = (expression["arguments"] as readonly SyntaxNode[]).some(({ type }) =>
    FUNCTIONS.has(type),
  );
  return !hasCallback && PURE_GLOBALS.test(nameOf(callee["object"] ?? callee));
}

function breachesOfCall(node: SyntaxNode): readonly string[] {
  const callee = nameOf(node["callee"]);
  if (callee === "Function") return ["code from text"];
  const hasArguments = (node["arguments"] as readonly unknown[]).length > 0;
  return callee === "Date" && !hasArguments ? ["new Date()"] : [];
}

function breachesOfImport(specifier: string | undefined, file: string): readonly string[] {
  if (specifier === undefined) return [];
  if (specifier.startsWith(".")) return layerViolations(file, join(dirname(file), specifier));
  const banned = BANNED_MODULES.get(specifier.replace(/^node:/, ""));
  return banned === undefined ? [] : [banned];
}

/** A folder of `src` may import only from lower layers. Imports within a folder are unrestricted. */
function layerViolations(file: string, imported: string): readonly string[] {
  const from = folderOf(file);
  const to = folderOf(imported);
  if (from === undefined || from === to) return [];
  if (to === undefined) return ["import from outside src"];
  const unknown = [from, to].find((folder) => !LAYERS.has(folder));
  if (unknown !== undefined) return [`${unknown} is in no layer`];
  if (SIDEWAYS.some((allowed) => allowed.from === from && allowed.to === to)) return [];
  if (from.startsWith("features/") && imported === NODE_TYPE) return [];
  const fromLayer = LAYERS.get(from) ?? 0;
  const toLayer = LAYERS.get(to) ?? 0;
  if (fromLayer === ADDONS || from === "addons/web") {
    const allowed = ADDON_IMPORTS.flatMap((rule) => (file.startsWith(rule.from) ? rule.to : []));
    return allowed.some((path) => imported.startsWith(path)) ? [] : [`import of internals, ${from} -> ${to}`];
  }
  // Add-ons import entry points, so an entry point may import only the add-on that it is named after.
  if (from === TOP && toLayer === ADDONS && !file.startsWith(`src/${to.replace("addons/", "")}`))
    return [`import of an add-on, ${from} -> ${to}`];
  if (toLayer > fromLayer) return [`import upward, ${from} -> ${to}`];
  return toLayer === fromLayer ? [`import sideways, ${from} -> ${to}`] : [];
}

export function folderOf(file: string): string | undefined {
  const parts = file.split("/");
  if (parts[0] !== "src") return undefined;
  if (parts.length === 2) return TOP;
  return parts.slice(1, GROUPING_FOLDERS.includes(parts[1] ?? "") ? 3 : 2).join("/");
}

/** Returns the module specifier of an import, a re-export, an `import()` call or an import type. */
function moduleOf(node: SyntaxNode): string | undefined {
  const source = node["source"] as SyntaxNode | null | undefined;
  const value: unknown = source?.["value"];
  return typeof value === "string" ? value : undefined;
}

function nameOf(node: unknown): string {
  const name: unknown = (node as SyntaxNode | null | undefined)?.["name"];
  return typeof name === "string" ? name : "";
}

export function visit(node: SyntaxNode, see: (node: SyntaxNode) => void): void {
  see(node);
  for (const part of Object.values(node)) {
    for (const child of Array.isArray(part) ? part : [part]) {
      if (typeof child === "object" && child !== null && "type" in child) visit(child as SyntaxNode, see);
    }
  }
}

function lineCounter(source: string): (offset: number) => number {
  const starts = [0];
  for (let at = source.indexOf("\n"); at >= 0; at = source.indexOf("\n", at + 1)) starts.push(at + 1);
  return (offset) => {
    const next = starts.findIndex((start) => start > offset);
    return next < 0 ? starts.length : next;
  };
}
