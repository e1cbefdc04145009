import ts from "typescript-5.2";

/** A top-level type or value of the package. Overloads and merged declarations give it several nodes. */
export interface Declared {
  readonly name: string;
  readonly nodes: readonly ts.Declaration[];
  /** Without comments. */
  readonly text: string;
  /** The entry points that export it. Empty if only other declarations refer to it. */
  readonly exports: string[];
}

const printer = ts.createPrinter({ removeComments: true, newLine: ts.NewLineKind.LineFeed });

/** Leaves out the paths of modules, so that moving a file does not change the report. */
function print(node: ts.Declaration): string {
  const text = printer
    .printNode(ts.EmitHint.Unspecified, node, node.getSourceFile())
    .replace(/^(export )?(declare )?/, "")
    .replaceAll(/import\("\.[^"]*"\)\./g, "")
    .replaceAll(/^ +/gm, (indent) => indent.slice(indent.length / 2));
  return ts.isVariableDeclaration(node) ? `const ${text};` : text;
}

function isTypeOnly(checker: ts.TypeChecker, symbol: ts.Symbol | undefined): boolean {
  if (symbol === undefined || !(symbol.flags & ts.SymbolFlags.Alias)) return false;
  return (
    symbol.declarations?.some(ts.isTypeOnlyImportOrExportDeclaration) ||
    isTypeOnly(checker, checker.getImmediateAliasedSymbol(symbol))
  );
}

/** Finds the exports of the entry points (files by import name), and all of the package's declarations that they reach. */
export function findDeclarations(
  program: ts.Program,
  entryPoints: ReadonlyMap<string, string>,
  isOwn: (file: string) => boolean,
): Declared[] {
  const checker = program.getTypeChecker();
  const found = new Map<ts.Symbol, Declared>();
  const isValueExported = new Map<ts.Node, boolean>();
  const resolve = (symbol: ts.Symbol) =>
    symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
  const ownNodes = (symbol: ts.Symbol) =>
    (symbol.declarations ?? []).filter(
      (node) =>
        isOwn(node.getSourceFile().fileName) &&
        (ts.isSourceFile(node) || ts.isVariableDeclaration(node) || ts.isSourceFile(node.parent)),
    );

  function add(symbol: ts.Symbol, name: string): Declared {
    const known = found.get(symbol);
    if (known !== undefined) return known;
    const nodes = ownNodes(symbol);
    const declared = { name, nodes, text: nodes.map(print).join("\n"), exports: [] };
    found.set(symbol, declared);
    return declared;
  }

  function visit(node: ts.Node): void {
    // A program cannot call the constructor of a class that is exported only as a type, and its parameters are internals.
    if (ts.isConstructorDeclaration(node) && isValueExported.get(node.parent) === false) return;
    ts.forEachChild(node, visit);
    const symbol = ts.isIdentifier(node) ? checker.getSymbolAtLocation(node) : undefined;
    if (symbol !== undefined && ownNodes(resolve(symbol)).length > 0) add(resolve(symbol), symbol.name);
  }

  for (const [entryPoint, path] of entryPoints) {
    const file = program.getSourceFile(path);
    const module = file && checker.getSymbolAtLocation(file);
    if (module === undefined) throw new Error(`Cannot read ${path}. Run "npm run build" first.`);
    for (const symbol of checker.getExportsOfModule(module)) {
      const target = resolve(symbol);
      const { name, nodes, exports } = add(target, symbol.name);
      const alias = name === symbol.name ? "" : ` as ${symbol.name}`;
      const hidesValue = target.flags & ts.SymbolFlags.Value && isTypeOnly(checker, symbol);
      for (const node of nodes) isValueExported.set(node, isValueExported.get(node) || !hidesValue);
      exports.push(`${entryPoint}${alias}${hidesValue ? " (type only)" : ""}`);
    }
  }
  // The loop also visits the entries that `visit` adds.
  for (const { nodes } of found.values()) nodes.forEach(visit);
  return [...found.values()];
}
