import type { Adapter } from "socket.io-adapter";
import type { SetsByKey } from "../../kernel/collections/sets-by-key.ts";
import { MAX_SCANNED_ROOMS, RoomTraffic } from "../web/room-traffic.ts";

/** The form of the ids that Socket.IO gives to sockets. */
export const SOCKET_ID = /^[\w-]{20}$/;
/** Every socket has a room of its own, which a report has to skip. */
const MAX_VISITED_ROOMS = 5 * MAX_SCANNED_ROOMS;

/** The clients, rooms and broadcasts of one server or emitter, for its node's reports. */
export class SocketTraffic {
  readonly #adapters: SetsByKey<string, Adapter>;
  readonly #traffic = new RoomTraffic();

  constructor(adapters: SetsByKey<string, Adapter>) {
    this.#adapters = adapters;
  }

  count(namespace: string, rooms: readonly unknown[]): void {
    this.#traffic.countMessage();
    if (!this.#traffic.countsRooms) return;
    for (const room of rooms)
      if (!this.#isSocketId(namespace, room)) this.#traffic.countInRoom(labelOf(namespace, room));
  }

  report() {
    const clients = new Map<string, number>();
    let size = 0;
    let visited = 0;
    for (const [namespace, adapters] of this.#adapters.entries())
      for (const { nsp, rooms, sids } of adapters) {
        size += nsp.sockets.size;
        for (const [room, sockets] of rooms) {
          visited += 1;
          if (visited > MAX_VISITED_ROOMS || clients.size === MAX_SCANNED_ROOMS) break;
          if (!sids.has(room)) clients.set(labelOf(namespace, room), sockets.size);
        }
      }
    return { name: "socket.io", size, ...this.#traffic.report(clients) } as const;
  }

  /** A socket on another server is known only by the form of its id. */
  #isSocketId(namespace: string, room: unknown): boolean {
    if (typeof room !== "string" || room.length !== 20) return false;
    for (const { rooms, sids } of this.#adapters.get(namespace)) if (rooms.has(room)) return sids.has(room);
    return SOCKET_ID.test(room);
  }
}

/** Socket.IO takes any value as a room, also one that cannot be converted to text. */
function labelOf(namespace: string, room: unknown): string {
  const name = typeof room === "object" ? "(object)" : String(room);
  return namespace === "/" ? name : `${namespace} ${name}`;
}
