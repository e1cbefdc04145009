import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { Replacement, replaceOrThrow } from "./replacement.js";

// A step of the build: copies the declaration files that the entry points reach into `dist`.
const ALL = new URL("../build/types/", import.meta.url);
const DIST = new URL("../dist/", import.meta.url);

/** @type {{ exports: Record<string, string | { types: string }> }} */
const manifest = JSON.parse(readFileSync(new URL("../package.json", import.meta.url), "utf8"));
const reached = new Set(
  Object.values(manifest.exports).flatMap((target) =>
    typeof target === "string"
      ? []
      : new URL(
          replaceOrThrow(target.types, /^\.\/dist\//, () => ""),
          ALL,
        ).href,
  ),
);
// The compiler spells out this default type argument in inferred types. Before TypeScript 5.7, it is an error.
const typeArguments = new Replacement(/(Uint8Array|Buffer)<ArrayBufferLike>/g);
for (const file of reached) {
  const text = readFileSync(new URL(file), "utf8");
  const copy = new URL(file.slice(ALL.href.length), DIST);
  mkdirSync(new URL(".", copy), { recursive: true });
  writeFileSync(
    copy,
    typeArguments.apply(text, (_, type) => type),
  );
  for (const [, path] of text.matchAll(/(?:from |import[ (])"(\.[^"]+)\.[jt]s"/g))
    reached.add(new URL(`${path}.d.ts`, file).href);
}
typeArguments.check();
