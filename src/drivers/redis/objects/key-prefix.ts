import type { RequestTime } from "../../../features/objects/stores/request.ts";
import type { RedisAccess } from "./access.ts";
import { type Commands, FIND_UNPREFIXED, KEY_PREFIX, runScript } from "./script.ts";

/** Each check costs a command. After an update all states are hidden, so the first objects show it. */
const MAX_CHECKS = 1_000;

/** Warns of states that lack the client's `keyPrefix`. `ioredis` applies it to upper-case commands only since 5.9. */
export class KeyPrefixCheck {
  readonly #access: RedisAccess;
  #checksLeft: number;

  constructor(access: RedisAccess) {
    this.#access = access;
    this.#checksLeft = access.keyPrefix ? MAX_CHECKS : 0;
  }

  /** Runs beside the claim of this key. Never rejects. */
  async check(commands: Commands, request: RequestTime, key: string): Promise<void> {
    if (this.#checksLeft === 0) return;
    this.#checksLeft -= 1;
    const found = await runScript(commands, request, FIND_UNPREFIXED, [key], [key]).then(String, () => "");
    if (found === "") return;
    this.#checksLeft = 0;
    // Each further try would add an entry to the ACL log.
    if (found === "refused") return;
    const prefixed = `${this.#access.keyPrefix}${KEY_PREFIX}`;
    this.#access.warn(
      found === "ignored"
        ? `The states are under "${KEY_PREFIX}", because this ioredis ignores keyPrefix for them. From 5.9 on, it would look under "${prefixed}", and find none. Pass a client without keyPrefix.`
        : `Because of keyPrefix, objects use the keys under "${prefixed}". There are also states under "${KEY_PREFIX}", where ioredis before 5.9 saved them. To use those, pass a client without keyPrefix.`,
    );
  }
}
