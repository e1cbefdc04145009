// Builds the package, and runs a program in this OS process: `start.js PROGRAM ARGUMENTS...`.
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import "./follow-parent.js";
import "./build.js";

const program = resolve(process.argv[2] ?? "");
process.argv.splice(1, 2, program);
await import(pathToFileURL(program).href);
