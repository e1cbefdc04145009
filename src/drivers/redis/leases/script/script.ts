import { createHash } from "node:crypto";
import { QUEUES } from "./queues.ts";
import { REQUESTS } from "./requests.ts";
import { STATE } from "./state.ts";

/**
 * The Lua script that implements the rules of `LeaseStore` on Redis. `memory/` has the same rules in TypeScript, for comparison.
 *
 * Redis runs the whole text for each request, and allocates every Lua function anew, with each variable that it captures. That can
 * cost more than the commands. So code that is used once is a block of text, not a function.
 */
export const SCRIPT = [STATE, QUEUES, REQUESTS].join("");

/** The hash by which Redis identifies the script. */
export const SCRIPT_SHA = createHash("sha1").update(SCRIPT).digest("hex");
