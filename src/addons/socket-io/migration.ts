import type { Adapter } from "socket.io-adapter";
import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { type Namespace, RollcallAdapter } from "./adapter.ts";
import type { Hub } from "./hub.ts";
import type { Migration } from "./options.ts";

/** The methods that involve other servers. Not every adapter has `allRooms`. */
const SENDING = [
  "broadcast",
  "broadcastWithAck",
  "serverCount",
  "fetchSockets",
  "sockets",
  "allRooms",
  "addSockets",
  "delSockets",
  "disconnectSockets",
  "serverSideEmit",
];

/** The sharded Redis adapter subscribes to a room's channel on these. */
const ROOM_EVENTS = ["create-room", "delete-room", "join-room", "leave-room"];

/** @throws InvalidArgumentError */
export function createOldAdapter(nsp: Namespace, { from }: Migration): Adapter {
  const old: Adapter = Reflect.construct(from, [nsp]);
  // A second RollcallAdapter would never announce its rooms.
  if (!(old.rooms instanceof Map) || old instanceof RollcallAdapter)
    throw new InvalidArgumentError(
      "options.migration.from",
      from,
      "your previous adapter, such as the result of createAdapter(pubClient, subClient)",
    );
  return old;
}

/**
 * Runs the old adapter beside ours. Both receive for the same sockets and rooms, and only one sends. So each operation arrives once,
 * provided that every server listens on the adapter that carries it.
 *
 * @param open holds a function that closes the old adapter, until it is closed
 */
export function runBeside(
  old: Adapter,
  nsp: Namespace,
  hub: Hub,
  open: Set<() => Promise<void>>,
): RollcallAdapter {
  const adapter = new RollcallAdapter(nsp, hub);
  Object.assign(old, { rooms: adapter.rooms, sids: adapter.sids });
  for (const event of ROOM_EVENTS) adapter.on(event, (...values) => old.emit(event, ...values));
  old.on("error", (error) => adapter.emit("error", error));
  const closeOld = async (): Promise<void> => {
    if (open.delete(closeOld)) await (async () => old.close())().catch(hub.settings.onError);
  };
  open.add(closeOld);
  const close = adapter.close.bind(adapter);
  adapter.init = () => old.init();
  adapter.close = async () => void (await Promise.all([closeOld(), close()]));
  for (const method of hub.settings.migration?.sendThrough === "old" ? SENDING : [])
    if (method in old) Reflect.set(adapter, method, Reflect.get(old, method).bind(old));
  return adapter;
}
