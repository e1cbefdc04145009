import { OWNER } from "../../../features/objects/stores/owner.ts";
import type { RequestTime } from "../../../features/objects/stores/request.ts";
import { valueAt } from "../../../kernel/validation/unknown-fields.ts";
import { RedisFailure, unlessForbidden } from "./failure.ts";
import { type Commands, runScript, type Script } from "./script.ts";

/** The `keyPrefix` of a user's client. States are where it puts the key of an upper-case command, which has the prefix since 5.9. */
export class KeyPrefix {
  readonly used: string;
  /** Where another version of `ioredis` has its states. Equal to `used` if there is no such place to check. */
  #other: string;

  constructor(server: unknown) {
    const prefix = String(valueAt(server, ["options", "keyPrefix"]) || "");
    const client = server as { pipeline(): { call(...words: string[]): unknown } };
    const sample = prefix && valueAt(client.pipeline().call("GET", "key"), ["_queue", 0, "args", 0]);
    [this.used, this.#other] = sample === "key" ? ["", prefix] : [prefix, ""];
  }

  /** Runs `CLAIM` or `PEEK`. Throws if the only state is under the other prefix, where it may be another program's. */
  async load(commands: Commands, request: RequestTime, script: Script, hash: string, args: string[]) {
    const reply = await runScript(commands, request, script, [hash], args);
    if (this.used === this.#other || !Array.isArray(reply) || String(reply[1]) !== "") return reply;
    // Each prefix is a location with its own owner.
    if (hash.includes(`{default/${OWNER.type}}`)) return reply;
    const otherHash = this.#other + hash.slice(this.used.length);
    const about = await commands.command(request, "HGET", otherHash, "about").catch(unlessForbidden);
    // This account cannot have saved there, and each further try would add an entry to the ACL log.
    if (about === undefined) this.#other = this.used;
    if (!/^\d+ \d+ \d+ ./.test(String(about))) return reply;
    const remedy = this.used === "" ? "install ioredis 5.9 or later" : "pass a client without keyPrefix";
    throw new RedisFailure(
      `The object has no state at ${hash}, but has one at ${otherHash}. ioredis applies keyPrefix to states only since 5.9. To use that state, ${remedy}. If it is obsolete, delete its key. If it is another program's, use another \`namespace\`.`,
    );
  }
}
