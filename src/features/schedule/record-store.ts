import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { untilAborted } from "../../kernel/time/clock.ts";
import { looseFields } from "../../kernel/validation/unknown-fields.ts";
import { shardOf } from "../objects/shards.ts";
import type { Claimed, ObjectId, StoreRequest } from "../objects/store.ts";
import type { StoreClient } from "../objects/stores/client/store-client.ts";
import { StoreTimeoutError } from "../objects/stores/deadline.ts";
import { encodeId } from "../objects/stores/id.ts";
import { decodeRecord, encodeRecord, type ScheduleRecord } from "./record.ts";

/** No listing, export or store comparison of objects sees the records, because they have a type of their own. */
const RECORD_TYPE = "rollcall.schedule";

/** The store refuses this holder, which must claim the record again under a new lease. */
export class SupersededError extends Error {
  constructor() {
    super("The store has refused this node, because a holder with a later lease has claimed the schedule.");
  }
}

/** Reads and writes the record of one schedule. Each request gives up when its signal aborts, and may then still happen. */
export class RecordStore {
  readonly #client: StoreClient;
  readonly #id: ObjectId;
  /** The timeouts since the last answer. Each gives the next request more time. */
  #timeouts = 0;

  /** @throws InvalidArgumentError if the name is too long for a key */
  constructor(client: StoreClient, name: string) {
    this.#client = client;
    this.#id = { type: RECORD_TYPE, key: name, shard: shardOf(RECORD_TYPE, name) };
    encodeId(this.#id);
  }

  /** Fences off the saves of earlier holders, and reads the record. */
  async claim(token: bigint, signal: AbortSignal) {
    const reply = await this.#ask((request) => this.#client.store.claim(this.#id, token, request), signal);
    if (typeof looseFields<"turn">(reply).turn !== "bigint")
      throw new InvalidArgumentError("store.claim()", reply, '{ turn, record } or "superseded"');
    const { record, turn } = reply as Claimed;
    return { turn, record: record ? decodeRecord(record) : undefined };
  }

  async save(turn: bigint, seq: number, record: ScheduleRecord, signal: AbortSignal): Promise<void> {
    const save = (request: StoreRequest) =>
      this.#client.store.save(this.#id, turn, seq, encodeRecord(record), request);
    const reply = await this.#ask(save, signal);
    if (reply !== "saved") throw new InvalidArgumentError("store.save()", reply, '"saved" or "superseded"');
  }

  /** The queue checks the owner of a default location, and keeps schedules with the same tick from flooding the store. */
  async #ask(send: (request: StoreRequest) => unknown, signal: AbortSignal): Promise<unknown> {
    const isWanted = (): boolean => !signal.aborted;
    const asked = this.#client.search(send, (reply) => reply, isWanted, this.#timeouts);
    await untilAborted(signal, asked);
    signal.throwIfAborted();
    const result = await asked;
    if (result === undefined) throw signal.reason;
    if ("failure" in result) {
      if (result.failure instanceof StoreTimeoutError) this.#timeouts += 1;
      throw result.failure;
    }
    this.#timeouts = 0;
    if (result.answer === "superseded") throw new SupersededError();
    return result.answer;
  }
}
