import { execFile } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { build } from "rolldown";
import { expect, onTestFinished, test } from "vitest";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));
const pathOf = (...parts: string[]): string => JSON.stringify(join(ROOT, ...parts));

/** Minifies a module, and returns the value of an expression that is not minified, in which `bundle` has its exports. */
async function evaluate(source: string, expression: string): Promise<unknown> {
  const folder = await mkdtemp(join(tmpdir(), "rollcall-minified-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  const [input, file] = [join(folder, "source.mjs"), join(folder, "bundle.mjs")];
  await writeFile(input, source);
  await build({
    input,
    platform: "node",
    tsconfig: false,
    output: { file, minify: true, codeSplitting: false },
  });
  const program = `import("./bundle.mjs").then((bundle) => console.log(JSON.stringify(${expression})))`;
  return JSON.parse((await promisify(execFile)(process.execPath, ["-e", program], { cwd: folder })).stdout);
}

test("errors and a user's subclasses keep their names in a minified bundle", async () => {
  const names = await evaluate(
    `export { InvalidArgumentError, NoLeasesError, RollcallError } from ${pathOf("dist/index.js")};`,
    `[
      new bundle.NoLeasesError(),
      new bundle.InvalidArgumentError("path", 1, "text"),
      new (class Own extends bundle.RollcallError {})(),
      new (class Derived extends bundle.NoLeasesError {})(),
    ].map(({ name }) => name)`,
  );
  expect(names).toEqual(["NoLeasesError", "InvalidArgumentError", "Own", "Derived"]);
});

test("minifying renames no class that gives an error its name", async () => {
  const modules = readdirSync(join(ROOT, "build"), { recursive: true, encoding: "utf8" });
  const lines = modules
    .filter((file) => file.endsWith(".js"))
    .flatMap((file) =>
      [
        ...readFileSync(join(ROOT, "build", file), "utf8").matchAll(
          /^export class (\w+) extends (\w+Error) \{.*?^\}/gms,
        ),
      ]
        .filter(([code, , base]) => base !== "ServiceError" && !code.includes('this.name = "'))
        .map(([, name]) => `export { ${name} } from ${pathOf("build", file)};`),
    );
  expect(lines.length).toBeGreaterThan(25);
  const renamed = "Object.keys(bundle).filter((name) => bundle[name].name !== name.replace('Public', ''))";
  expect(await evaluate(lines.join("\n"), renamed)).toEqual([]);
});

test("Redis replies are recognized in a minified bundle", async () => {
  // ioredis 5 throws instances of this class.
  const source = `export { ReplyError } from ${JSON.stringify(createRequire(import.meta.url).resolve("ioredis"))};
export { explain } from ${pathOf("build/drivers/redis/objects/failure.js")};`;
  const codes = `[
    new bundle.ReplyError("NOSCRIPT No matching script"),
    Object.assign(new Error("OOM from another copy of ioredis"), { command: {} }),
    new Error("Too many Cluster redirections. Last error: " + new bundle.ReplyError("TRYAGAIN later")),
    new Error("Too many Cluster redirections. Last error: Error: Connection is closed."),
    Object.assign(new Error("Command aborted due to connection close"), { command: {} }),
  ].map((error) => bundle.explain(error, "redis").code)`;
  expect(await evaluate(source, codes)).toEqual(["NOSCRIPT", "OOM", "TRYAGAIN", null, null]);
});
