import { createHash } from "node:crypto";
import { QUEUES } from "./queues.ts";
import { REQUESTS } from "./requests.ts";
import { STATE } from "./state.ts";
import { VOTES } from "./votes.ts";

/** The Lua script that implements the rules of `LeaseStore` on Redis. `memory/` has the same rules in TypeScript, for comparison. */
export const SCRIPT = [STATE, VOTES, QUEUES, REQUESTS].join("");

/** The hash by which Redis identifies the script. */
export const SCRIPT_SHA = createHash("sha1").update(SCRIPT).digest("hex");
