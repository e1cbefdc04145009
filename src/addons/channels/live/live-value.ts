import { LimitExceededError, type ObjectWatch, type Seen } from "../../../index.ts";
import type { Subscriber } from "../feed.ts";
import { toJson } from "../json.ts";
import { patchBetween } from "./patch.ts";

/** Room for the rest of a frame: references, topic, event and version. */
const FRAME_OVERHEAD_BYTES = 2_048;
/** The version of values from a host of an earlier release. Clients cannot order it, and so accept it. */
const NO_VERSION = "none.0";

export interface LiveSubscriber extends Subscriber {
  /** The read has refused this client. Ends its channel. */
  refuse(): void;
}

/** One watched read, and the clients of this node that see it. Each change is encoded and compared once for all of them. */
export class LiveValue {
  /** Clients that are joining or have joined. */
  subscriptions = 0;
  readonly #watch: ObjectWatch<unknown>;
  readonly #outboundBytes: number;
  readonly #onUnsendable: (error: unknown) => void;
  readonly #subscribers = new Set<LiveSubscriber>();
  /** Undefined until the watch has a first result. */
  #seen: Seen<unknown> | undefined;
  /** What all subscribers have. Undefined while they are stale. `json` is undefined if the value is. */
  #shown: { readonly value: unknown; readonly json: string | undefined } | undefined;
  #version = NO_VERSION;

  constructor(watch: ObjectWatch<unknown>, outboundBytes: number, onUnsendable: (error: unknown) => void) {
    this.#watch = watch;
    this.#outboundBytes = outboundBytes;
    this.#onUnsendable = onUnsendable;
    void this.#follow();
  }

  get isRefused(): boolean {
    return this.#watch.current.status === "refused";
  }

  /** Sends the value and enrols the client in one step, so that no patch can fall between the two. */
  add(subscriber: LiveSubscriber): void {
    if (this.#seen !== undefined) this.#update();
    this.#subscribers.add(subscriber);
    if (this.#seen?.status === "refused") subscriber.refuse();
    else if (this.#shown !== undefined) subscriber.push("value", this.#valuePayload(this.#shown.json));
    else if (this.#seen !== undefined) subscriber.push("stale", "{}");
  }

  remove(subscriber: LiveSubscriber): void {
    this.#subscribers.delete(subscriber);
  }

  /** Resolves when the subscribers have been sent a value that includes all calls so far, or `stale`. */
  async refresh(): Promise<void> {
    await this.#watch.refresh();
    this.#update();
  }

  close(): void {
    void this.#watch.return();
  }

  async #follow(): Promise<void> {
    for await (const _ of this.#watch) this.#update();
  }

  #update(): void {
    const before = this.#seen;
    const seen = this.#watch.current;
    this.#seen = seen;
    // The version also advances with saves that leave the value alone. A client from another node may need the newest.
    this.#version = this.#watch.version ?? NO_VERSION;
    if (seen.status === before?.status && seen.value === before.value) return;
    if (seen.status === "live" && this.#show(seen.value)) return;
    const wasShown = this.#shown !== undefined || before === undefined;
    this.#shown = undefined;
    if (seen.status === "refused") for (const subscriber of this.#subscribers) subscriber.refuse();
    else if (wasShown) this.#pushToAll("stale", "{}");
  }

  /** @returns false if clients cannot be sent this value */
  #show(value: unknown): boolean {
    let json: string | undefined;
    try {
      json = value === undefined ? undefined : toJson(value, "value");
      if (Buffer.byteLength(json ?? "") + FRAME_OVERHEAD_BYTES > this.#outboundBytes)
        throw new LimitExceededError(
          "outboundBytes",
          this.#outboundBytes,
          "The value is too large for clients",
        );
    } catch (error) {
      this.#onUnsendable(error);
      return false;
    }
    const before = this.#shown;
    if (before !== undefined && before.json === json) return true;
    // Patches are made between the values as clients have them, which lack undefined properties.
    const parsed: unknown = json === undefined ? undefined : JSON.parse(json);
    this.#shown = { value: parsed, json };
    const ops = before && patchBetween(before.value, parsed, json ?? "");
    if (ops === undefined) this.#pushToAll("value", this.#valuePayload(json));
    else this.#pushToAll("patch", `{"ops":${ops},"version":"${this.#version}"}`);
    return true;
  }

  #valuePayload(json: string | undefined): string {
    return `{${json === undefined ? "" : `"value":${json},`}"version":"${this.#version}"}`;
  }

  #pushToAll(event: string, json: string): void {
    for (const subscriber of this.#subscribers) subscriber.push(event, json);
  }
}
