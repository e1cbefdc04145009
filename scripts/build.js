import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Replacement, replaceOrThrow } from "./replacement.js";

// Compiles `src` into `build` and `tools` into `build/tools`, and bundles both into `dist`, unless they are up to date. It compares
// contents, because a checkout changes all modification times.
const ROOT = fileURLToPath(new URL("..", import.meta.url));
/** Beside what was built, and gone with it. Not published. */
const BUILT_OF = join(ROOT, "dist", ".built-of");
/** What decides on the result, besides `src` and `tools`. */
const AROUND = [
  "package.json",
  "package-lock.json",
  "tsconfig.json",
  "tsconfig.build.json",
  "scripts/build.js",
  "scripts/bundle.js",
  "scripts/channel-packages.cjs",
  "scripts/declarations.js",
  "scripts/embed.js",
  "scripts/replacement.js",
  "scripts/source-maps.js",
];

const sources = fingerprint();
if (!existsSync(BUILT_OF) || !existsSync(join(ROOT, "build")) || readFileSync(BUILT_OF, "utf8") !== sources) {
  for (const folder of ["dist", "build"]) rmSync(join(ROOT, folder), { recursive: true, force: true });
  const compiler = join("node_modules", "typescript", "bin", "tsc");
  // `npm run types` checks these files, which takes longer than all the rest of a build.
  run(compiler, "-p", "tsconfig.build.json", "--noCheck", "--sourceMap");
  run(compiler, "-p", join("tools", "tsconfig.json"), "--sourceMap");
  // The contents of `src` are at the top of `build`.
  const sourcePaths = new Replacement(/("(?:\.\.\/)+)src\//g);
  for (const file of filesIn(join("build", "tools")).filter((name) => name.endsWith(".js")))
    writeFileSync(
      file,
      sourcePaths.apply(readFileSync(file, "utf8"), (_, parents) => parents),
    );
  sourcePaths.check();
  unwrapImport(join(ROOT, "build", "api", "lease-driver.js"));
  run(join("scripts", "embed.js"));
  run(join("scripts", "bundle.js"));
  run(join("scripts", "source-maps.js"));
  run(join("scripts", "declarations.js"));
  writeFileSync(BUILT_OF, sources);
}

/**
 * The compiler wraps a computed specifier in a helper, which hides the comments that tell users' bundlers to skip the import. The
 * helper's lines stay, empty, for the source map.
 *
 * @param {string} file
 */
function unwrapImport(file) {
  const code = replaceOrThrow(
    readFileSync(file, "utf8"),
    /^var __rewriteRelativeImportExtension.*?^\};$/ms,
    (helper) => helper.replaceAll(/.+/g, ""),
  );
  writeFileSync(
    file,
    replaceOrThrow(code, /__rewriteRelativeImportExtension\((.*?)\)/gs, (_, specifier) => specifier),
  );
}

function fingerprint() {
  const inside = ["src", "tools"].flatMap(filesIn);
  const hash = createHash("sha256");
  for (const file of [...inside.sort(), ...AROUND.map((name) => join(ROOT, name))])
    hash
      .update(`${file.slice(ROOT.length)}\0`)
      .update(readFileSync(file))
      .update("\0");
  return hash.digest("hex");
}

/** @param {string} folder */
function filesIn(folder) {
  return readdirSync(join(ROOT, folder), { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath ?? entry.path, entry.name));
}

/** @param {string[]} words a program for Node.js, and its arguments */
function run(...words) {
  const { status } = spawnSync(process.execPath, words, { cwd: ROOT, stdio: "inherit" });
  if (status !== 0) process.exit(status ?? 1);
}
