import { isRecord, looseFields } from "../../kernel/unknown-fields.ts";

/**
 * Lets a user's NATS client reconnect immediately after the wall clock was set back. Both NATS client packages retry a server
 * only if the last attempt was a few seconds ago on the wall clock, so correcting a clock that was an hour fast would block them
 * for an hour. They have no public API for this, so this function changes private fields, and does nothing if those look
 * unexpected.
 */
export function forgetFutureDials(client: unknown, wallMs: number): void {
  const { servers } = looseFields<"servers">(
    looseFields<"servers">(looseFields<"protocol">(client).protocol).servers,
  );
  if (!Array.isArray(servers)) return;
  for (const server of servers) {
    if (isRecord(server) && Number(server["lastConnect"]) > wallMs) server["lastConnect"] = 0;
  }
}
