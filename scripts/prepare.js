import { existsSync } from "node:fs";

// A package that depends on this repository needs `dist`. npm runs `npm install` in its clone, which ends with `postprepare`. The
// usual `prepare` would also be in the archive's manifest, where npm warns of it as an install script.
if (existsSync(new URL("../node_modules/typescript", import.meta.url))) await import("./build.js");
