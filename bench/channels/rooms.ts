import { once } from "node:events";
import type { Server } from "node:http";
import type { AddressInfo } from "node:net";
import { z } from "zod";
import { createChannels } from "../../src/channels.ts";
import type { ClusterNode, ObjectStore } from "../../src/index.ts";

const Message = z.object({ user: z.string(), number: z.number(), text: z.string() });

export type Message = z.infer<typeof Message>;
export type Rooms = ReturnType<typeof createRooms>;

export const messageOf = (number: number): Message => ({ user: "ann", number, text: "a".repeat(100) });

/**
 * @param name separates the rows, which share one Redis server
 * @param store with it, the rooms have a history
 */
export function createRooms(node: ClusterNode, name: string, store: ObjectStore | undefined) {
  let users = 0;
  const connect = () => ({ id: `user-${users++}` });
  return createChannels(node, {
    name,
    connect,
    limits: { sockets: 100_000 },
    ...(store && { store }),
  }).channel("room:*", {
    history: store !== undefined,
    join: () => true,
    accepts: {},
    emits: { message: Message },
    on: {},
  });
}

/** @returns its port on loopback */
export async function listen(server: Server): Promise<number> {
  // As docs/channels.md advises. Beyond the backlog, the kernel drops a connection attempt, and repeats it after a second or more.
  await once(server.listen({ port: 0, host: "127.0.0.1", backlog: 4_096 }), "listening");
  return (server.address() as AddressInfo).port;
}
