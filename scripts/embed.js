import { renameSync, writeFileSync } from "node:fs";
import * as files from "../build/addons/http/files.js";

// A step of the build: puts the files that the HTTP service reads into its code, so that a program with it can be bundled into
// one file, which has none of them beside it.
const built = new URL("../build/addons/http/files.js", import.meta.url);
const constants = Object.entries(files).map(
  ([name, value]) => `export const ${name} = ${JSON.stringify(value)};\n`,
);
// In one go: somebody may be starting the service.
const written = new URL("files.js.new", built);
writeFileSync(written, constants.join(""));
renameSync(written, built);
