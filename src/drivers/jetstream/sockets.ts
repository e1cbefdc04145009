import { subscribe, unsubscribe } from "node:diagnostics_channel";
import type { Clock } from "../../kernel/time/clock.ts";
import { hasMethod, looseFields, valueAt } from "../../kernel/validation/unknown-fields.ts";

const NEW_SOCKETS = "net.client.socket";

/**
 * Runs `connect` of package `nats`, and destroys its socket when the signal aborts. The package never closes a socket that got no
 * greeting (nats-io/nats.js#64), which keeps the process alive. There is no client yet to take the socket from. So `connect` gets a
 * task of its own, and the socket is the one that this task and its microtasks create. An `AsyncLocalStorage` would slow down every
 * later promise.
 */
export async function abortableConnect<T>(
  clock: Clock,
  signal: AbortSignal,
  connect: () => Promise<T>,
): Promise<T> {
  const onSocket = (message: unknown): void => {
    const { socket } = looseFields<"socket">(message);
    if (hasMethod(socket, "destroy")) signal.addEventListener("abort", () => socket.destroy());
  };
  await new Promise<void>((resolve) => {
    clock.endOfTurn(() => resolve(subscribe(NEW_SOCKETS, onSocket)));
    clock.endOfTurn(() => void unsubscribe(NEW_SOCKETS, onSocket));
  });
  signal.throwIfAborted();
  return connect();
}

/**
 * Destroys the socket that a closed client of package `nats` 2.29.3, its final release, leaves open. A socket whose peer has
 * stopped reading stays for 15 minutes (nats-io/nats.node#531). The package has no public access to it, so this reads its private
 * fields, and does nothing if they look different. Use it only for clients from `connectTo`, after their `close()`.
 */
export function sweepSocket(client: unknown): void {
  const socket = valueAt(client, ["protocol", "transport", "socket"]);
  if (hasMethod(socket, "destroy")) socket.destroy();
}
