import { WebSocket } from "ws";
import { sendInLanes } from "../load/sending.ts";
import { ROOM, type ServerKind } from "./servers.ts";

/** Below the listen backlog of a server. */
export const CONNECTING_AT_ONCE = 100;
/** As often as Socket.IO pings. */
const HEARTBEAT_MS = 25_000;
const HEARTBEAT = JSON.stringify([null, "h", "phoenix", "heartbeat", {}]);
/** Heartbeats and their replies are shorter, and all that is measured is longer. */
const MIN_MESSAGE_BYTES = 80;

/** As much of a protocol as a client needs to join. */
interface Protocol {
  readonly path: string;
  /** Handles the frames until the join is complete, and then returns true. */
  join(socket: WebSocket, frame: string): boolean;
  readonly greeting?: string;
  readonly heartbeat?: string;
}

/** @param last is in the last frame of a join */
export function phoenix(topic: string, last: string): Protocol {
  return {
    path: "/socket/websocket?vsn=2.0.0",
    greeting: JSON.stringify(["1", "1", topic, "phx_join", {}]),
    heartbeat: HEARTBEAT,
    join(_socket, frame) {
      if (frame.includes('"status":"error"')) throw new Error(`a join failed: ${frame}`);
      return frame.includes(last);
    },
  };
}

const SOCKET_IO: Protocol = {
  path: "/socket.io/?EIO=4&transport=websocket",
  // 0 opens the transport, and 40 connects to the main namespace.
  join(socket, frame) {
    if (frame.startsWith("0")) socket.send("40");
    return frame.startsWith("40");
  },
};

export const PROTOCOLS: Readonly<Record<ServerKind, Protocol>> = {
  rollcall: phoenix(ROOM, '"phx_reply"'),
  history: phoenix(ROOM, '"reset"'),
  ws: { path: "/", join: () => true },
  plain: SOCKET_IO,
  streams: SOCKET_IO,
};

/** WebSocket clients that do not decode messages, so that they cost the same for every contestant. */
export class Crowd implements AsyncDisposable {
  readonly #protocol: Protocol;
  readonly #onMessage: (bytes: number, frame: Buffer) => void;
  readonly #sockets: WebSocket[] = [];
  readonly #heartbeats: NodeJS.Timeout;

  constructor(protocol: Protocol, onMessage: (bytes: number, frame: Buffer) => void) {
    this.#protocol = protocol;
    this.#onMessage = onMessage;
    const { heartbeat } = protocol;
    this.#heartbeats = setInterval(() => {
      for (const socket of this.#sockets)
        if (heartbeat !== undefined && socket.readyState === WebSocket.OPEN) socket.send(heartbeat);
    }, HEARTBEAT_MS);
  }

  async connect(port: number, count: number): Promise<void> {
    await sendInLanes(count, CONNECTING_AT_ONCE, () => this.#connectOne(port));
  }

  disconnect(): void {
    for (const socket of this.#sockets.splice(0)) socket.terminate();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.#heartbeats);
    this.disconnect();
  }

  #connectOne(port: number): Promise<void> {
    const { path, greeting, join } = this.#protocol;
    const socket = new WebSocket(`ws://127.0.0.1:${port}${path}`, { skipUTF8Validation: true });
    this.#sockets.push(socket);
    let hasJoined = false;
    return new Promise((resolve, reject) => {
      socket.on("error", reject);
      if (greeting !== undefined) socket.once("open", () => socket.send(greeting));
      socket.on("message", (data: Buffer) => {
        if (!hasJoined) {
          hasJoined = join(socket, data.toString());
          if (hasJoined) resolve();
        } else if (data.length >= MIN_MESSAGE_BYTES) this.#onMessage(data.length, data);
        // Socket.IO's ping is 2, and its pong is 3.
        else if (data.length === 1) socket.send("3");
      });
    });
  }
}
