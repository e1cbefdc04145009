export const IS_BUN = "bun" in process.versions;
/** False in Bun and Deno, which also report a version of Node.js. */
export const IS_NODE = !(IS_BUN || "deno" in process.versions);
