import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join, posix, relative, sep } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "rolldown";

// Bundles the modules in `build` into `dist`, because Node.js needs far longer to find and link hundreds of modules than to run them.
// All entry points are bundled together, so each module is in exactly one file, and all sub-paths share its classes.
const ROOT = fileURLToPath(new URL("..", import.meta.url));
const MODULES = join(ROOT, "build");
const DIST = join(ROOT, "dist");

/** Started as OS processes, by their path. */
const PROGRAMS = ["cli/main", "cli/watchdog", "tools/sim/cli/main", "tools/demo/main", "tools/demo/node"];

/** Loading all of this package takes as long as loading Rollcall. Options are checked synchronously, so it cannot be loaded later. */
const INLINED = "zod";

/** @type {{ exports: Record<string, string | { default: string }> }} */
const manifest = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8"));
const subPaths = Object.values(manifest.exports).flatMap((target) =>
  typeof target === "string" ? [] : target.default.replace(/^\.\/dist\/(.+)\.js$/, "$1"),
);

await build({
  cwd: ROOT,
  input: Object.fromEntries([...subPaths, ...PROGRAMS].map((name) => [name, join(MODULES, `${name}.js`)])),
  external: (id, _importer, isResolved) => !isResolved && id !== INLINED && /^(node:|[\w@][^:]*$)/.test(id),
  platform: "neutral",
  tsconfig: false,
  // Tree-shaking takes a call such as `decodeURIComponent(text)` for pure and removes it, although it may be there to throw. It does so
  // even in modules that are marked "no-treeshake".
  treeshake: false,
  plugins: [provide(INLINED, await usedPartsOfZod()), skipInside(), keepModuleUrls()],
  output: {
    dir: DIST,
    chunkFileNames: "chunks/[name].js",
    // Stack traces and `constructor.name` show the names of the sources.
    keepNames: true,
    // Also keeps the comment that names the module above each part of a file.
    minify: false,
    minifyInternalExports: false,
    comments: { jsdoc: false },
  },
});
writeFileSync(join(DIST, `${INLINED}.LICENSE`), readFileSync(join(ROOT, "node_modules", INLINED, "LICENSE")));

/** Returns a module like zod whose `z` has only the members that our modules name. */
async function usedPartsOfZod() {
  const code = readdirSync(MODULES, { recursive: true, encoding: "utf8" })
    .filter((file) => file.endsWith(".js"))
    .map((file) => readFileSync(join(MODULES, file), "utf8"))
    .filter((text) => text.includes(`from "${INLINED}"`))
    .join("\n");
  const names = new Set(Array.from(code.matchAll(/\bz\s*\.(\w+)/g), ([, name]) => name));
  const members = [...names].sort().map((name) => `${name}: all.${name}`);
  const entry = `import { z as all } from "${INLINED}"; export const z = { ${members.join(", ")} };`;
  const { output } = await build({
    cwd: ROOT,
    input: "used-parts",
    platform: "neutral",
    tsconfig: false,
    plugins: [provide("used-parts", entry)],
    write: false,
    output: { keepNames: true, minify: false },
  });
  return output[0].code;
}

/**
 * @param {string} name a specifier
 * @param {string} code the module that it stands for
 * @returns {import("rolldown").Plugin}
 */
function provide(name, code) {
  return {
    name: `provide-${name}`,
    resolveId: (id) => (id === name ? name : null),
    load: (id) => (id === name ? code : null),
  };
}

/**
 * Points each import from `api/inside.js` at the module that has the name. Without tree-shaking, one name would load all modules of
 * that list, and `rollcall --help` would load the whole library.
 *
 * @returns {import("rolldown").Plugin}
 */
function skipInside() {
  const list = readFileSync(join(MODULES, "api", "inside.js"), "utf8");
  const namesIn = (/** @type {string} */ text) => text.match(/\w+(?: as \w+)?/g) ?? [];
  const modules = new Map(
    [...list.matchAll(/^export \{(.*)\} from "(.+)";$/gm)].flatMap(([, names = "", path]) =>
      namesIn(names).map((name) => [name, path]),
    ),
  );
  return {
    name: "skip-inside",
    transform: {
      filter: { code: "/api/inside.js" },
      handler: (code) =>
        code.replaceAll(/^import \{(.*)\} from "(.+\/api\/)inside\.js";$/gm, (_, names, api) =>
          namesIn(names)
            .map((name) => `import { ${name} } from "${api}${modules.get(name.replace(/ as .*/, ""))}";`)
            .join(" "),
        ),
    },
  };
}

/**
 * Modules find files and programs relative to their own URL. This gives each the URL that it would have in `dist` without bundling.
 *
 * @returns {import("rolldown").Plugin}
 */
function keepModuleUrls() {
  const slashed = (/** @type {string} */ path) => path.replaceAll(sep, posix.sep);
  return {
    name: "keep-module-urls",
    transform: {
      filter: { code: "import.meta.url" },
      handler: (code, id) =>
        code.replaceAll(
          "import.meta.url",
          `new URL("MODULE_URL:${slashed(relative(MODULES, id))}", import.meta.url).href`,
        ),
    },
    renderChunk: (code, { fileName }) =>
      code.replaceAll(/MODULE_URL:([^"]+)/g, (_, path) => slashed(relative(dirname(fileName), path))),
  };
}
