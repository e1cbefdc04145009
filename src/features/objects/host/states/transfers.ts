import { exposeGauges, sumOf } from "../../../../kernel/telemetry/gauges.ts";
import type { Cancel } from "../../../../kernel/time/clock.ts";
import { pack, unpack } from "../../../../kernel/values/msgpack.ts";
import { Envelope } from "../../../../kernel/values/value.ts";
import type { NodeCore } from "../../../../node/core.ts";
import { pieceBytesOf } from "../../../../node/messaging/large-state.ts";
import { type ChunkFields, FULL, type HostReply, VALUE } from "../../messages.ts";
import type { StateReply, StateRequest } from "../../states/protocol.ts";

/** The memory of all unfinished transfers of one host: a few of the largest states. */
const MAX_BYTES = 80 * 1_048_576;
/** One transfer alone may be larger: a state with a large Buffer is stored in a form of up to eight times its size. */
const MAX_SINGLE_BYTES = 2 * MAX_BYTES;
/** A transfer is dropped if its caller sends nothing for this long. */
const IDLE_MS = 10_000;

const NO_ROOM: HostReply = [FULL, "transferBytes", MAX_BYTES];

type ChunkReply = HostReply | Envelope<HostReply>;

/** Joins the chunks of requests about states, and splits their replies, because a state may be larger than a message. */
export class Transfers {
  readonly #core: NodeCore;
  readonly #held = new Map<string, { readonly bytes: Uint8Array; readonly cancel: Cancel }>();
  #bytes = 0;

  constructor(core: NodeCore) {
    this.#core = core;
    exposeGauges(core, (gauges) => {
      gauges.counts({ transferBytes: this.#bytes });
      gauges.holds({ transferBytes: sumOf(this.#held.values(), ({ bytes }) => bytes.length) });
    });
  }

  async receive(
    { chunk, id, offset, total = 0 }: ChunkFields,
    run: (request: StateRequest) => Promise<StateReply>,
  ): Promise<ChunkReply> {
    const held = this.#take(id);
    if (chunk === undefined) return held === undefined ? NO_ROOM : this.#send(id, held, offset);
    let bytes = chunk;
    if (chunk.length < total) {
      if (offset === 0 ? !this.#hasRoomFor(total) : held === undefined) return NO_ROOM;
      bytes = held ?? new Uint8Array(total);
      bytes.set(chunk, offset);
    }
    if (offset + chunk.length < total) {
      this.#hold(id, bytes);
      return [VALUE, undefined];
    }
    return this.#send(id, pack(await run(unpack(bytes) as StateRequest)), 0);
  }

  #send(id: string, bytes: Uint8Array, offset: number): ChunkReply {
    const end = offset + pieceBytesOf(this.#core);
    if (end < bytes.length) {
      if (!this.#hasRoomFor(bytes.length)) return NO_ROOM;
      this.#hold(id, bytes);
    }
    return new Envelope<HostReply>([VALUE, [bytes.length, bytes.subarray(offset, end)]]);
  }

  #hasRoomFor(bytes: number): boolean {
    return this.#bytes === 0 ? bytes <= MAX_SINGLE_BYTES : this.#bytes + bytes <= MAX_BYTES;
  }

  #hold(id: string, bytes: Uint8Array): void {
    this.#bytes += bytes.length;
    this.#held.set(id, { bytes, cancel: this.#core.clock.after(IDLE_MS, () => this.#take(id)) });
  }

  #take(id: string): Uint8Array | undefined {
    const held = this.#held.get(id);
    this.#held.delete(id);
    held?.cancel();
    this.#bytes -= held?.bytes.length ?? 0;
    return held?.bytes;
  }
}
