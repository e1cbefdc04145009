import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { decode, encode } from "@jridgewell/sourcemap-codec";

// Reduces the source maps in `dist` from an entry per token to an entry per source line. With `--enable-source-maps` or tsx, Node.js
// decodes a file's whole map for the first stack trace that names the file, and that blocks the event loop. An error that passes
// through several nodes waits for each of them in turn.
const DIST = fileURLToPath(new URL("../dist", import.meta.url));

for (const name of readdirSync(DIST, { recursive: true, encoding: "utf8" })) {
  if (!name.endsWith(".js.map")) continue;
  const file = join(DIST, name);
  const map = JSON.parse(readFileSync(file, "utf8"));
  const lines = decode(map.mappings).map((entries) => entries.filter(startsSourceLine).map(withoutName));
  writeFileSync(file, JSON.stringify({ ...map, names: [], mappings: encode(lines) }));
}

/** @typedef {import("@jridgewell/sourcemap-codec").SourceMapSegment} Entry */

/**
 * @param {Entry} entry
 * @param {number} index
 * @param {readonly Entry[]} entries those of one line of the bundle
 */
function startsSourceLine([, source, line], index, entries) {
  const previous = entries[index - 1];
  return previous === undefined || source !== previous[1] || line !== previous[2];
}

/**
 * Node.js would give the name of a line's first token to every function in that line.
 *
 * @param {Entry} entry
 * @returns {Entry}
 */
function withoutName(entry) {
  return entry.length === 5 ? [entry[0], entry[1], entry[2], entry[3]] : entry;
}
