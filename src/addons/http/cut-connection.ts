import { Socket } from "node:net";
import type { Duplex } from "node:stream";

/** The connections whose response has no length and no chunks, as in HTTP/1.0. An ordinary close says that it is complete. */
const endedByClose = new WeakSet<Duplex>();

export function markEndedByClose(socket: Duplex): void {
  endedByClose.add(socket);
}

/** Closes a connection so that its client does not take an unfinished response for a whole one. */
export function cutConnection(socket: Duplex): void {
  // Only TCP has a port and can be reset, and only until it has begun to close.
  const canReset = socket instanceof Socket && socket.localPort !== undefined && !socket.writableEnded;
  if (canReset && endedByClose.has(socket)) socket.resetAndDestroy();
  else socket.destroy();
}
