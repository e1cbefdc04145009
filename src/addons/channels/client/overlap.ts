import type { Frame, SocketLink } from "./socket-link.ts";

/**
 * Collects frames while topics move from polling to a WebSocket, so that broadcasts without history are neither lost nor repeated.
 * 1. The WebSocket's joins are answered, so it gets all later broadcasts.
 * 2. Polling answers a heartbeat, so it has brought all earlier ones.
 * 3. The WebSocket answers a heartbeat, so it has brought its copies of those.
 *
 * Its owner limits its time, and so its size.
 */
export class Overlap {
  #step: "joining" | "polling" | "websocket" | "complete" = "joining";
  readonly #polled: Frame[] = [];
  readonly #frames: Frame[] = [];

  constructor(
    private readonly polling: SocketLink,
    private readonly webSocket: SocketLink,
  ) {}

  received(link: SocketLink, frame: Frame): void {
    if (link === this.webSocket) {
      this.#frames.push(frame);
      if (this.#step !== "joining" || !link.isQuiet) return;
      this.#step = "polling";
      this.polling.check();
    } else if (this.#step !== "websocket" && frame.joinRef === null && frame.event !== "presence_diff")
      this.#polled.push(frame);
  }

  /** Returns true when the last step is done. */
  checked(link: SocketLink): boolean {
    if (link === this.polling) {
      this.#step = "websocket";
      this.webSocket.check();
    } else if (this.#step === "websocket") this.#step = "complete";
    return this.#step === "complete";
  }

  /** Returns the WebSocket's frames, with each topic's polled broadcasts after its join reply, and without their copies. */
  merge(): Frame[] {
    // Otherwise copies may still come.
    if (this.#step !== "complete") return this.#frames;
    const texts = this.#polled.map((frame) => JSON.stringify(frame));
    const unjoined = new Set(this.#polled.map(({ topic }) => topic));
    return this.#frames.flatMap((frame) => {
      if (frame.event === "phx_reply" && frame.ref === frame.joinRef && unjoined.delete(frame.topic))
        return [frame, ...this.#polled.filter(({ topic }) => topic === frame.topic)];
      const index = frame.joinRef === null ? texts.indexOf(JSON.stringify(frame)) : -1;
      if (index < 0) return frame;
      texts.splice(index, 1);
      return [];
    });
  }
}
