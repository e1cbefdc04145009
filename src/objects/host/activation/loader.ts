import { InvalidArgumentError, messageOf } from "../../../kernel/errors.ts";
import { forgetOldest } from "../../../kernel/forget-oldest.ts";
import type { Cluster } from "../../cluster.ts";
import { textOfKey } from "../../shards.ts";
import type { Claimed, ObjectId } from "../../store.ts";
import { readTimeoutMs } from "../../stores/client/ask-store.ts";
import { LateReply } from "../../stores/client/late-reply.ts";
import { readClaim } from "../../stores/client/replies.ts";
import type { StoreClient } from "../../stores/client/store-client.ts";

/** The size that states are expected to have before the first one is loaded. */
const FIRST_ESTIMATE_BYTES = 1_048_576;
/** How much of the estimate is left after each load of a smaller state. */
const DECAY = 0.95;
/** How long until a load that failed is tried again. */
const AGAIN_MS = { first: 100, last: 2_000 } as const;
/** For how many objects the number of timeouts is kept. */
const SLOW_OBJECTS = 10_000;

const NOT_LOADED = "An object could not be loaded. It is tried again for as long as somebody waits for it.";

interface LoadWatch {
  isAwaited(): boolean;
  /** A try has failed, and there may be another. */
  onFailed(error: unknown): void;
}

/** Takes objects of one type over from their store. */
export class Loader {
  readonly #cluster: Cluster;
  readonly #client: StoreClient;
  /** A size is known only after the load, so recent loads give an estimate. */
  #estimateBytes = FIRST_ESTIMATE_BYTES;
  /** By key. Kept between calls: an object may need longer to load than any one caller waits. */
  readonly #timeouts = new Map<string, number>();

  constructor(cluster: Cluster, client: StoreClient) {
    this.#cluster = cluster;
    this.#client = client;
  }

  /**
   * Undefined: the object is another node's by now, or nobody waits for it any more. `full`: the node has no memory for it.
   *
   * @throws InvalidArgumentError for what cannot be in the store, however often it is tried
   */
  async load(
    id: ObjectId,
    token: bigint | undefined,
    { isAwaited, onFailed }: LoadWatch,
  ): Promise<Claimed | "full" | undefined> {
    const { clock, logger, memory } = this.#cluster;
    const client = this.#client;
    const text = textOfKey(id.key);
    const late = new LateReply<Claimed | "superseded">();
    let sent = 0;
    let failures = 0;
    while (isAwaited()) {
      if (memory.isFull && !(await memory.untilRoom())) return "full";
      const timeouts = this.#timeouts.get(text) ?? 0;
      const asking = client.loads.ask({
        isRetry: failures > 0 || timeouts > 0,
        // A load that has waited for long may be of an object that has moved, and would take it from the next owner.
        isWanted: () => late.reply === undefined && !memory.isFull && isAwaited(),
        bytes: () => Math.ceil(this.#estimateBytes),
        timeoutMs: () => readTimeoutMs(timeouts),
        send: (request) => {
          sent += 1;
          return client.store.claim(id, token, request);
        },
        read: (reply) => this.#read(reply),
      });
      const asked = late.reply ?? (await (failures === 0 ? asking : late.or(asking)));
      if (asked === undefined) continue;
      if ("answer" in asked) {
        if (late.reply === undefined) this.#timeouts.delete(text);
        return asked.answer === "superseded" ? undefined : asked.answer;
      }
      if (asked.failure instanceof InvalidArgumentError) throw asked.failure;
      if (asked.late !== undefined) {
        this.#timeouts.set(text, timeouts + 1);
        forgetOldest(this.#timeouts, SLOW_OBJECTS);
      }
      // The next try makes the turn of this one invalid.
      const tries = sent;
      late.expect(asked, () => sent === tries);
      onFailed(asked.failure);
      const { key, type } = id;
      logger.warn({ object: type, key, error: messageOf(asked.failure) }, NOT_LOADED);
      await late.pause(clock, client.backoffMs(AGAIN_MS, failures));
      failures += 1;
    }
    return undefined;
  }

  #read(reply: unknown): Claimed | "superseded" {
    const claimed = readClaim(reply);
    if (claimed !== "superseded")
      this.#estimateBytes = Math.max(claimed.record?.state.length ?? 0, this.#estimateBytes * DECAY);
    return claimed;
  }
}
