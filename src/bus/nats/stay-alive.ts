import { MessageChannel } from "node:worker_threads";

/**
 * Keeps the OS process alive until the returned function is called. During a bus outage there is no open socket to keep the
 * program running, and the clock's timers do not keep it alive either.
 */
export function keepProcessAlive(): () => void {
  const { port1 } = new MessageChannel();
  // A port with a listener keeps the event loop alive.
  port1.on("message", () => undefined);
  return () => port1.close();
}
