import type { scripted } from "./scripted-server.ts";

type Frame = [joinRef: string | null, ref: string | null, topic: string, event: string, payload: object];

/** A long-polling server behind the fake `fetch`. It answers heartbeats and joins, and the test answers the rest. */
export class ScriptedPolling {
  /** The frames of all POST requests. */
  readonly batches: Frame[][] = [];
  sessions = 0;
  /** Replaces the answer that starts a session. */
  refusal: object | undefined;
  postStatus = 200;
  #unread: string[] = [];
  #wake = () => {};

  constructor(fetch: ReturnType<typeof scripted>["fetch"]) {
    fetch.mockImplementation((_url, init) => this.serve(init));
  }

  async serve(init: RequestInit): Promise<{ text(): string }> {
    init.signal?.throwIfAborted();
    const answer = await this.#answer(init);
    return { text: () => JSON.stringify(answer) };
  }

  sent(event: string): Frame[] {
    return this.batches.flat().filter((frame) => frame[3] === event);
  }

  reply([joinRef, ref, topic]: Frame, response: object = {}): void {
    this.#unread.push(JSON.stringify([joinRef, ref, topic, "phx_reply", { status: "ok", response }]));
    this.#wake();
  }

  broadcast(topic: string, event: string, payload: object, joinRef: string | null = null): void {
    this.#unread.push(JSON.stringify([joinRef, null, topic, event, payload]));
    this.#wake();
  }

  async #answer({ method, headers, body }: RequestInit): Promise<object> {
    if (method === "OPTIONS") return {};
    if (method === "POST") {
      const batch: Frame[] = JSON.parse(`[${String(body).replaceAll("\n", ",")}]`);
      this.batches.push(batch);
      for (const frame of batch)
        if (frame[3] === "heartbeat" || frame[3] === "phx_join")
          this.reply(frame, "hello" in frame[4] ? { login: "ann.1" } : {});
      return { status: this.postStatus };
    }
    if (!new Headers(headers).has("x-phoenix-longpoll-token")) {
      this.#unread = [];
      return this.refusal ?? { status: 410, token: `session-${++this.sessions}` };
    }
    if (this.#unread.length === 0) await new Promise<void>((resolve) => (this.#wake = resolve));
    return { status: 200, messages: this.#unread.splice(0) };
  }
}
