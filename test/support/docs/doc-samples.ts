import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

/** What a sample may use without declaring it. */
const ASSUMED = `import type * as rollcall from "rollcall";
type SomeObject = rollcall.ObjectType<object, { add(self: unknown, title: string): number }, {}>;
declare const stock: { putBack(context: rollcall.ServiceContext, sku: string): void };
const SomeStock = defineService("stock", { calls: stock });
declare global {
  const node: rollcall.ClusterNode, worker: rollcall.Process, other: rollcall.Process, pid: rollcall.Pid;
  const List: SomeObject, Session: SomeObject, StoredDocument: SomeObject;
  const context: rollcall.ServiceContext, Stock: typeof SomeStock, sku: string, lastPrice: number;
  const pool: { query(sql: string): Promise<unknown> }, emitter: import("node:events").EventEmitter;
  const { CallFailedError, defineObject, defineService }: typeof rollcall;
  type Resolver = rollcall.Resolver;
  type Contender = rollcall.Contender;
}
`;

/** The `tsconfig.json` that the docs recommend. */
export function documentedSettings(): { compilerOptions: object } {
  return JSON.parse(/\{ "compilerOptions".*/.exec(readFileSync("docs/options.md", "utf8"))?.[0] ?? "");
}

/** Returns the Markdown of a page, or that of a source file's doc comments. */
function markdownOf(page: string): string {
  const text = readFileSync(page, "utf8");
  return page.endsWith(".ts") ? text.replaceAll(/^ *\* ?/gm, "") : text;
}

/** Saves each TypeScript sample of these pages or source files as a module in the folder, and returns the files to compile. */
export function writeDocSamples(pages: readonly string[], folder: string): readonly string[] {
  const files = new Map([[join(folder, "assumed.ts"), ASSUMED]]);
  for (const page of pages)
    for (const [index, [, code = ""]] of [...markdownOf(page).matchAll(/```ts\n(.*?)```/gs)].entries()) {
      // That page's fragments are parts of other samples. `CHANNEL_PROGRAMS` has them as whole programs.
      if (page.endsWith("channels.md") && !code.startsWith("import ")) continue;
      // `frameworks.slow.test.ts` compiles these, because it installs the packages that they import.
      if (page.endsWith("frameworks.md")) continue;
      // A relative import means the page's first sample. `Document` is also a global of browsers.
      const module = code
        .replace(/from "\.\/[\w-]+\.js"/, 'from "./sample-1.js"')
        .replace("host(Document", "host(StoredDocument");
      files.set(join(folder, page, `sample-${index + 1}.ts`), `${module}export {};\n`);
    }
  for (const [file, code] of files) {
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, code);
  }
  return [...files.keys()];
}
