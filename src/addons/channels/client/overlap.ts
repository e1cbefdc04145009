import type { Frame, SocketLink } from "./socket-link.ts";

/**
 * Collects frames while topics move from polling to a WebSocket, so that events without a cursor are neither lost nor repeated.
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
    private readonly isRoom: (topic: string) => boolean | undefined,
  ) {}

  received(link: SocketLink, frame: Frame): void {
    if (link === this.webSocket) {
      this.#frames.push(frame);
      if (this.#step !== "joining" || !link.isQuiet) return;
      this.#step = "polling";
      this.polling.check();
    } else if (this.#step !== "websocket" && this.isRoom(frame.topic) && isUnrecorded(frame))
      this.#polled.push({ ...frame, joinRef: null });
  }

  /** Returns true when the last step is done. */
  checked(link: SocketLink): boolean {
    if (link === this.polling) {
      this.#step = "websocket";
      this.webSocket.check();
    } else if (this.#step === "websocket") this.#step = "complete";
    return this.#step === "complete";
  }

  /** Returns the WebSocket's frames. After each topic's join reply come the events that only polling has brought. */
  merge(): Frame[] {
    // Otherwise copies may still come.
    if (this.#step !== "complete") return this.#frames;
    const missed = this.#polled;
    const texts = missed.map(textOf);
    for (const frame of this.#frames) {
      const index = texts.lastIndexOf(textOf(frame));
      if (index >= 0) for (const list of [missed, texts]) list.splice(index, 1);
    }
    const unjoined = new Set(missed.map(({ topic }) => topic));
    return this.#frames.flatMap((frame) =>
      frame.event === "phx_reply" && frame.ref === frame.joinRef && unjoined.delete(frame.topic)
        ? [frame, ...missed.filter(({ topic }) => topic === frame.topic)]
        : frame,
    );
  }
}

/** True for an event of the application that the new join will not replay. */
function isUnrecorded({ event, payload }: Frame): boolean {
  return !/^(?:phx|presence)_/.test(event) && payload["_cursor"] === undefined;
}

function textOf({ topic, event, payload }: Frame): string {
  return JSON.stringify([topic, event, payload]);
}
