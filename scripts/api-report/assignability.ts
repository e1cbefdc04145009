import ts from "typescript-5.2";

// A new member can stop `Type<A>` from being assignable to `Type<B>`, although its declaration looks like a harmless addition.
// Probes are appended to the file that declares the type, where constraints and types that are not exported are in scope.

type TypeDeclaration = ts.InterfaceDeclaration | ts.TypeAliasDeclaration | ts.ClassDeclaration;

/** TypeScript 5.2 has this method, but does not declare it. */
interface Checker extends ts.TypeChecker {
  isTypeAssignableTo(source: ts.Type, target: ts.Type): boolean;
}

function declaresType(node: ts.Node): node is TypeDeclaration {
  return ts.isInterfaceDeclaration(node) || ts.isTypeAliasDeclaration(node) || ts.isClassDeclaration(node);
}

function probeName(type: TypeDeclaration, parameter: ts.TypeParameterDeclaration): string {
  return `Probe$${type.name?.text}$${parameter.name.text}`;
}

// The generic probe holds for all arguments, but cannot evaluate conditional types. The concrete probe can.
function writeProbes(type: TypeDeclaration): string[] {
  const parameters = [...(type.typeParameters ?? [])];
  const bound = (parameter: ts.TypeParameterDeclaration) => parameter.constraint?.getText() ?? "unknown";
  const generics = parameters.map((each) => `${each.name.text} extends ${bound(each)}`);
  return parameters.map((parameter) => {
    const name = parameter.name.text;
    const of = (argument: string) =>
      `${type.name?.text}<${parameters.map((each) => (each === parameter ? argument : each.name.text))}>`;
    return `declare namespace ${probeName(type, parameter)} {
      ${parameters.map((each) => `type ${each.name.text} = any;`).join(" ")}
      function generic<${generics}, $Narrow extends ${name}>(wide: ${of(name)}, narrow: ${of("$Narrow")}): void;
      function concrete(wide: ${of(bound(parameter))}, narrow: ${of(`(${bound(parameter)}) & { $probe: 1 }`)}): void;
    }`;
  });
}

/** Returns the text of a declaration file, followed by probes for its generic types. */
export function withProbes(text: string): string {
  const file = ts.createSourceFile("probed.d.ts", text, ts.ScriptTarget.Latest, true);
  return [text, ...file.statements.filter(declaresType).flatMap(writeProbes)].join("\n");
}

function directions(checker: Checker, probe: ts.FunctionDeclaration): string {
  const [wide, narrow] = probe.parameters.map((each) => checker.getTypeAtLocation(each)) as [
    ts.Type,
    ts.Type,
  ];
  const widens = checker.isTypeAssignableTo(narrow, wide);
  if (checker.isTypeAssignableTo(wide, narrow)) return widens ? "both ways" : "wide to narrow";
  return widens ? "narrow to wide" : "neither way";
}

/** Returns one line for each type parameter of a type, whose file was read through `withProbes`. */
export function describeAssignability(checker: ts.TypeChecker, nodes: readonly ts.Node[]): string[] {
  const type = nodes.find(declaresType);
  if (type?.typeParameters === undefined) return [];
  const namespaces = type.getSourceFile().statements.filter(ts.isModuleDeclaration);
  return type.typeParameters.map((parameter) => {
    const probes = namespaces.find(({ name }) => name.text === probeName(type, parameter))
      ?.body as ts.ModuleBlock;
    const [generic, concrete] = probes.statements
      .filter(ts.isFunctionDeclaration)
      .map((probe) => directions(checker as Checker, probe));
    const result = generic === concrete ? generic : `${concrete} (in generic code: ${generic})`;
    return `// ${type.name?.text}<${parameter.name.text}> assigns ${result}`;
  });
}
