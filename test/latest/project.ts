import { execFile } from "node:child_process";
import { cp, readFile, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import manifest from "../../package.json" with { type: "json" };

const run = promisify(execFile);

/** A project may have its own version of any of our packages, and npm gives that one to each package that names it as a peer. */
const PACKAGES = [
  ...Object.keys({
    ...manifest.dependencies,
    ...manifest.optionalDependencies,
    ...manifest.peerDependencies,
  }),
  "@modelcontextprotocol/sdk",
  "@nats-io/transport-node",
  "@opentelemetry/sdk-trace-node",
  "esbuild",
  "socket.io-client",
];

/** As in the deploy guide. */
const BANNER =
  'import { createRequire as bundleRequire } from "node:module"; const require = bundleRequire(import.meta.url);';

/**
 * Fills an empty folder with the test programs, Rollcall and the newest packages. Returns the installed versions.
 *
 * @param source an archive, or a built checkout, which is only read
 */
export async function installProject(folder: string, source: string): Promise<string> {
  const npm = async (...words: string[]) =>
    (await run("npm", [...words, "--ignore-scripts"], { cwd: folder })).stdout;
  for (const programs of ["../real/package/programs", "programs"])
    await cp(new URL(programs, import.meta.url), folder, { recursive: true });
  const isCheckout = (await stat(source)).isDirectory();
  const archive = isCheckout ? join(folder, (await npm("pack", "--silent", source)).trim()) : source;
  const dependencies = {
    // With "*", npm would prefer an older version whose `engines` match this Node.js.
    ...Object.fromEntries(PACKAGES.map((name) => [name, "latest"])),
    "ioredis-5": "npm:ioredis@5",
    rollcall: `file:${archive}`,
  };
  // The OpenTelemetry SDK accepts a new version of the API only some time after its release.
  const overrides = { "@opentelemetry/api": "latest" };
  await writeFile(join(folder, "package.json"), JSON.stringify({ dependencies, overrides }));
  await npm("install", "--no-audit", "--package-lock", "--loglevel=error");
  const { packages } = JSON.parse(await readFile(join(folder, "package-lock.json"), "utf8"));
  return PACKAGES.map((name) => `${name}@${packages[`node_modules/${name}`].version}`).join(" ");
}

/** Bundles and minifies a program of the project. */
export async function minify(
  folder: string,
  program: string,
  output: string,
  flags: readonly string[],
): Promise<void> {
  const words = [
    "--bundle",
    "--minify",
    "--platform=node",
    "--format=esm",
    `--banner:js=${BANNER}`,
    ...flags,
  ];
  await run(join(folder, "node_modules/.bin/esbuild"), [program, ...words, `--outfile=${output}`], {
    cwd: folder,
  });
}
