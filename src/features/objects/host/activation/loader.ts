import { evictOldest } from "../../../../kernel/collections/evict-oldest.ts";
import { InvalidArgumentError, messageOf } from "../../../../kernel/errors/errors.ts";
import type { Span } from "../../../../runtime/telemetry/tracer.ts";
import type { Cluster } from "../../cluster.ts";
import type { ObjectStart } from "../../eviction/waiting-starts.ts";
import { textOfKey } from "../../shards.ts";
import type { Claimed, ObjectId } from "../../store.ts";
import { LateReply } from "../../stores/client/late-reply.ts";
import { readClaim } from "../../stores/client/replies.ts";
import { readTimeoutMs, sendInSpan } from "../../stores/client/send-to-store.ts";
import type { StoreClient } from "../../stores/client/store-client.ts";
import { OBJECT_BYTES } from "./memory-account.ts";
import { ownCopy } from "./record.ts";

/** Assumed size of a state before any has been loaded, and the factor by which that guess shrinks with each load. */
const GUESS = { bytes: 1_048_576, decay: 0.7 } as const;
/** Factor by which the size estimate shrinks with each load of a smaller state. */
const DECAY = 0.95;
const RETRY_MS = { first: 100, last: 2_000 } as const;
/** Maximum number of objects whose load timeouts are counted. */
const MAX_SLOW_OBJECTS = 10_000;

const NOT_LOADED = "An object could not be loaded. Loading is retried while a caller is waiting.";

interface LoadCallbacks {
  /** The span of the load, which the loader ends. */
  readonly span?: Span | undefined;
  isAwaited(): boolean;
  /** How the load competes for memory. Default: it only waits. */
  readonly start?: ObjectStart;
  /** Given if the object will start. Called with its expected memory when an attempt is sent, and with 0 when that fails. */
  readonly reserve?: (bytes: number) => void;
  /** Called when a wait for memory begins, and when it ends with room. */
  readonly onFull?: (isFull: boolean) => void;
  /** Called when an attempt fails. A retry may follow. */
  onFailed(error: unknown): void;
}

/** Claims objects of one type in their store and loads their records, with retries. */
export class Loader {
  readonly #cluster: Cluster;
  readonly #client: StoreClient;
  /** Expected size of the next state, estimated from recent loads. The real size is known only after the load. */
  #estimateBytes = 0;
  #guessBytes: number = GUESS.bytes;
  /** Load timeouts by object key. Kept between calls, because a load may take longer than any one caller waits. */
  readonly #timeouts = new Map<string, number>();

  constructor(cluster: Cluster, client: StoreClient) {
    this.#cluster = cluster;
    this.#client = client;
  }

  /**
   * Returns undefined if another node now owns the object or no caller is waiting any more. Waits while the node has no memory
   * for the object.
   *
   * @throws InvalidArgumentError if the store rejects the id, which no retry can fix
   */
  load(id: ObjectId, token: bigint | undefined, callbacks: LoadCallbacks): Promise<Claimed | undefined> {
    const { span } = callbacks;
    if (span === undefined) return this.#load(id, token, callbacks);
    let failure: unknown;
    const onFailed = (error: unknown): void => {
      failure = error;
      callbacks.onFailed(error);
    };
    const loading = this.#load(id, token, { ...callbacks, onFailed });
    loading.then(
      // If the loader has given up, the span shows the store's last error.
      (claimed) => (claimed === undefined && failure !== undefined ? span.fail(failure) : span.end()),
      (error) => span.fail(error),
    );
    return loading;
  }

  async #load(
    id: ObjectId,
    token: bigint | undefined,
    { isAwaited, onFailed, onFull, reserve, span, start = this.#plainStart(id, isAwaited) }: LoadCallbacks,
  ): Promise<Claimed | undefined> {
    const { core, log, memory } = this.#cluster;
    const client = this.#client;
    const text = textOfKey(id.key);
    const late = new LateReply<Claimed | "superseded">();
    let sent = 0;
    let failures = 0;
    while (isAwaited()) {
      if (!memory.starts.hasRoomFor(start)) {
        onFull?.(true);
        if (!(await memory.waitForRoom(start))) continue;
      }
      onFull?.(false);
      memory.starts.markLoading(start);
      const timeouts = this.#timeouts.get(text) ?? 0;
      const pending = client.loads.submit({
        isRetry: failures > 0 || timeouts > 0,
        // The object may have moved while the load was queued. Sending the claim then would take it from its new owner.
        isWanted: () => late.reply === undefined && memory.starts.hasRoomFor(start) && isAwaited(),
        bytes: () => Math.ceil(Math.max(this.#estimateBytes, this.#guessBytes)),
        timeoutMs: () => readTimeoutMs(timeouts),
        send: (request) => {
          sent += 1;
          reserve?.(start.expectedBytes());
          const claim = (): unknown => client.store.claim(id, token, request);
          return sendInSpan(span, request, () => client.ifOwned(request, claim));
        },
        read: (reply) => this.#read(reply, reserve !== undefined),
      });
      const result = late.reply ?? (await (failures === 0 ? pending : late.race(pending)));
      if (result === undefined) continue;
      if ("answer" in result) {
        if (late.reply === undefined) this.#timeouts.delete(text);
        if (result.answer === "superseded") return undefined;
        const { record, turn } = result.answer;
        // An object that starts keeps its record.
        return record === undefined || reserve === undefined
          ? result.answer
          : { turn, record: ownCopy(record) };
      }
      reserve?.(0);
      if (result.failure instanceof InvalidArgumentError) throw result.failure;
      if (result.late !== undefined) {
        this.#timeouts.set(text, timeouts + 1);
        evictOldest(this.#timeouts, MAX_SLOW_OBJECTS);
      }
      // A late reply counts only until the next attempt is sent, because the new claim supersedes this one.
      const tries = sent;
      late.expect(result, () => sent === tries);
      onFailed(result.failure);
      const { key, type } = id;
      log.warn({ object: type, key, error: messageOf(result.failure) }, NOT_LOADED, span);
      await late.pause(core.clock, client.backoffMs(RETRY_MS, failures));
      failures += 1;
    }
    return undefined;
  }

  /** The memory that the next object will probably take. */
  get expectedBytes(): number {
    return OBJECT_BYTES + Math.ceil(this.#estimateBytes);
  }

  #plainStart({ key, type }: ObjectId, isAwaited: () => boolean): ObjectStart {
    const no = (): boolean => false;
    return {
      type,
      hasOnStop: false,
      name: () => `${type} ${textOfKey(key)}`,
      isAwaited,
      expectedBytes: () => this.expectedBytes,
      requestedAtMs: () => 0,
      isForOnStop: no,
      markForOnStop: no,
      isBehindOwnType: no,
      isNewerThanStops: no,
      isNested: no,
      isOverdue: no,
      isUrgent: no,
    };
  }

  /** Records a size that no load shows: that of an upgraded state, or of one that has grown and may be loaded again. */
  noteSize(bytes: number): void {
    this.#estimateBytes = Math.max(this.#estimateBytes, bytes);
  }

  /** Records the size of a state that was loaded or created. A smaller one than expected lowers the estimate. */
  addSample(bytes: number): void {
    this.#estimateBytes = Math.max(bytes, this.#estimateBytes * DECAY);
  }

  #read(reply: unknown, willStart: boolean): Claimed | "superseded" {
    const claimed = readClaim(reply);
    this.#guessBytes *= GUESS.decay;
    // The size of a new object is not zero: it is unknown until `state()` has returned.
    if (claimed !== "superseded" && (claimed.record !== undefined || !willStart))
      this.addSample(claimed.record?.state.length ?? 0);
    return claimed;
  }
}
