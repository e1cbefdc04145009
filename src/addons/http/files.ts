import { readdirSync, readFileSync } from "node:fs";

/*
 * The service's static assets, read from disk. In the build, `scripts/embed.js` inlines this module's exports, because a bundled
 * program has no access to this package's other files.
 */

const ROOT = new URL("../../../", import.meta.url);
const PAGE = new URL("src/addons/http/page/", ROOT);
const SERVED_EXTENSIONS = /\.(html|css|js|svg)$/;

/** The version of this package. */
export const VERSION = String(JSON.parse(readFileSync(new URL("package.json", ROOT), "utf8"))["version"]);

/** The live page's files, as pairs of relative path and content. */
export const PAGE_FILES: readonly (readonly [name: string, text: string])[] = readdirSync(PAGE, {
  recursive: true,
  encoding: "utf8",
})
  .map((name) => name.replaceAll("\\", "/"))
  .filter((name) => SERVED_EXTENSIONS.test(name))
  .map((name) => [name, readFileSync(new URL(name, PAGE), "utf8")]);
