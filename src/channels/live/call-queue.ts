import type { Reply } from "../reply.ts";

interface OpenCall {
  readonly number: number;
  readonly controller: AbortController;
}

/** Orders the calls of one client to one live object, and their replies. */
export class CallQueue {
  readonly #refresh: () => Promise<void> | undefined;
  /** The calls that are waiting for the object, oldest first. */
  readonly #open = new Set<OpenCall>();
  #calls = 0;
  /** Resolves when the object has answered the last repeat. */
  #repeats: Promise<unknown> | undefined;
  /** Resolves when all calls so far have their replies. */
  #replied: Promise<unknown> = Promise.resolve();

  /** @param refresh sends the client a value that includes all calls so far */
  constructor(refresh: () => Promise<void> | undefined) {
    this.#refresh = refresh;
  }

  /** @param send calls the object. It must not reject */
  add(isRepeat: boolean, send: (signal: AbortSignal) => Promise<Reply>): Promise<Reply> {
    this.#calls += 1;
    const call = { number: this.#calls, controller: new AbortController() };
    const run = (): Promise<Reply> => send(call.controller.signal);
    this.#open.add(call);
    const result = this.#repeats === undefined ? run() : this.#repeats.then(run);
    // A repeat's first attempt may still be on its way from another node, so later calls wait until the repeat is answered.
    if (isRepeat) this.#repeats = result;
    const reply = this.#reply(call, result, this.#replied);
    this.#replied = this.#replied.then(() => reply);
    return reply;
  }

  async #reply(call: OpenCall, result: Promise<Reply>, earlier: Promise<unknown>): Promise<Reply> {
    const reply = await result;
    this.#open.delete(call);
    if (!call.controller.signal.aborted) await this.#refresh();
    if (reply.status !== "ok") return reply;
    // If an earlier call is still waiting, the bus has lost its request or its reply. It must fail as `unknown` before this one
    // succeeds, because a repeat could run it after this one.
    for (const { controller, number } of this.#open) {
      if (number > call.number) break;
      controller.abort();
    }
    await earlier;
    return reply;
  }
}
