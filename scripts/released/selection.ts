import { type ESTree, parseSync, Visitor } from "vite";
import { type Import, importsOf, isEntryPoint, isInternal } from "./imports.ts";

/** The shared helpers start a node, the CLI or a channel server with these. */
export const STARTERS = ["launch", "run", "ChannelServer"];

/** Internal values that only give a test its time, network, stores or inputs, or read what the CLI shows. */
const FIXTURES = [
  ...["VirtualClock", "ProcessClock", "realClock", "pause", "deferred", "withDeadline"],
  ...["MemoryNetwork", "MemoryLeases", "CuttableLeases", "SimulatedObjects"],
  ...["embeddedBusWithLimits", "withLeases"],
  ...[
    "SeededRandom",
    "RandomPicker",
    "fraction",
    "hashText",
    "shardOf",
    "groupOf",
    "bitsOf",
    "rendezvousWeight",
  ],
  ...[
    "makeSessionId",
    "makeNodeId",
    "makePid",
    "nodeOfPid",
    "serialOfPid",
    "incarnationOf",
    "ownerOfSession",
  ],
  ...["Value", "pack", "unpack", "encodeState", "packState", "unpackState"],
  ...["objectTypesOf", "singletonsOf", "familiesOf"],
];
const CONSTANT = /^[A-Z][A-Z\d_]+$/;
/** These may use internals. The two exceptions run internal machines instead of nodes. */
const SHARED_HELPER = /^test\/(support|contract)\/(?!clusters\/machine-cluster|strict\/quorum-node)/;
/** This method of a shared helper returns a node's internals. */
const START_SHELL = "startShell";

type Statement = ESTree.Program["body"][number];

/** Selects the release's tests of behaviour. A test that names an internal class or function is not one. */
export class Selection {
  readonly #read: (file: string) => string;
  readonly #publicNames: ReadonlySet<string | null>;
  readonly #imports = new Map<string, readonly Import[]>();
  readonly #internalNames = new Map<string, Set<string | null>>();

  constructor(read: (file: string) => string, publicNames: Iterable<string | null>) {
    this.#read = read;
    this.#publicNames = new Set(publicNames);
  }

  /** Returns a test file's code without its tests of internals, or undefined if it has no others. Line numbers stay. */
  keptCode(file: string): string | undefined {
    if (!this.#usesProduct(file)) return undefined;
    let code = this.#read(file);
    const dropped = droppedIn(parseSync(file, code).program.body, this.#internalNamesOf(file));
    if (dropped === "all") return undefined;
    for (const { end, start } of dropped)
      code = code.slice(0, start) + code.slice(start, end).replaceAll(/[^\n]/g, " ") + code.slice(end);
    return code;
  }

  /** What some files import from the library, themselves or through helpers. */
  libraryImports(files: readonly string[]): readonly Import[] {
    const reached = new Set(files);
    const found: Import[] = [];
    for (const file of reached)
      for (const each of this.#importsOf(file))
        if (isInternal(each.path) || isEntryPoint(each.path)) found.push(each);
        else reached.add(each.path);
    return found;
  }

  /** False for the unit tests of the fixtures themselves, which import nothing public but errors. */
  #usesProduct(file: string): boolean {
    const imports = this.libraryImports([file]);
    return (
      file.startsWith("test/real/") ||
      imports.length === 0 ||
      imports.some(({ name, path }) => isEntryPoint(path) || STARTERS.includes(name ?? "")) ||
      imports.some(({ name }) => this.#publicNames.has(name) && !name?.endsWith("Error"))
    );
  }

  #importsOf(file: string): readonly Import[] {
    const imports = this.#imports.get(file) ?? importsOf(file, this.#read(file));
    this.#imports.set(file, imports);
    return imports;
  }

  #internalNamesOf(file: string): ReadonlySet<string | null> {
    const known = this.#internalNames.get(file);
    if (known !== undefined) return known;
    const names = new Set<string | null>([START_SHELL]);
    this.#internalNames.set(file, names);
    for (const each of this.#importsOf(file)) if (this.#isInternalValue(each)) names.add(each.local);
    addDependents(parseSync(file, this.#read(file)).program.body, names);
    return names;
  }

  #isInternalValue({ name, path }: Import): boolean {
    if (isEntryPoint(path) || SHARED_HELPER.test(path)) return false;
    if (!isInternal(path)) return this.#internalNamesOf(path).has(name);
    return name === null || !(this.#publicNames.has(name) || FIXTURES.includes(name) || CONSTANT.test(name));
  }
}

/** The statements of a file or `describe` block that use internals. It is "all" if a hook does, or if no test is left. */
function droppedIn(
  block: readonly Statement[],
  outer: ReadonlySet<string | null>,
): readonly Statement[] | "all" {
  const names = new Set(outer);
  addDependents(block, names);
  const dropped: Statement[] = [];
  let hasTest = false;
  for (const statement of block) {
    if (statement.type === "ImportDeclaration") continue;
    const used = identifiersIn(statement);
    const isHook = /^(before|after)(Each|All)$/.test(used[0] ?? "");
    const uses = used.filter((name) => names.has(name)).length;
    if (isHook && uses > 0) return "all";
    const body = used[0]?.startsWith("describe") ? callbackBodyOf(statement) : [];
    const usesInBody = body.flatMap(identifiersIn).filter((name) => names.has(name)).length;
    const parts = uses === 0 ? [] : uses === usesInBody ? droppedIn(body, names) : "all";
    dropped.push(...(parts === "all" ? [statement] : parts));
    hasTest ||= parts !== "all" && !isHook && !statement.type.endsWith("Declaration");
  }
  return hasTest ? dropped : "all";
}

function callbackBodyOf(statement: Statement): readonly Statement[] {
  if (statement.type !== "ExpressionStatement" || statement.expression.type !== "CallExpression") return [];
  const last = statement.expression.arguments.at(-1);
  return last?.type === "ArrowFunctionExpression" && last.body.type === "BlockStatement"
    ? last.body.body
    : [];
}

/** Adds the names that a block declares by means of the given ones. */
function addDependents(block: readonly Statement[], names: Set<string | null>): void {
  const before = names.size;
  for (const statement of block) {
    const declared = declaredBy(statement);
    if (declared.length > 0 && identifiersIn(statement).some((name) => names.has(name)))
      for (const name of declared) names.add(name);
  }
  if (names.size > before) addDependents(block, names);
}

function declaredBy(statement: Statement): readonly string[] {
  const node = statement.type === "ExportNamedDeclaration" ? statement.declaration : statement;
  if (node?.type === "VariableDeclaration") return node.declarations.flatMap(({ id }) => identifiersIn(id));
  return (node?.type === "FunctionDeclaration" || node?.type === "ClassDeclaration") && node.id
    ? [node.id.name]
    : [];
}

/** The variables that some code names, without types and the names of properties. */
function identifiersIn(node: ESTree.Node): readonly string[] {
  const names: string[] = [];
  const ignored = new Set<object>();
  new Visitor({
    MemberExpression: ({ computed, property }) => void (computed || ignored.add(property)),
    Property: ({ computed, key, shorthand }) => void (computed || shorthand || ignored.add(key)),
    TSPropertySignature: ({ key }) => void ignored.add(key),
    TSTypeReference: ({ typeName }) => void ignored.add(typeName),
    Identifier(identifier) {
      if (!ignored.has(identifier) || identifier.name === START_SHELL) names.push(identifier.name);
    },
  }).visit({ type: "Program", body: [node] } as ESTree.Program);
  return names;
}
