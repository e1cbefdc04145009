import { createPresence, createPubSub } from "rollcall";

export function sharePresence(node) {
  const presence = createPresence(createPubSub(node));
  const rooms = new Map();

  async function push(topic, { events, sockets }) {
    for await (const _ of events) {
      const text = JSON.stringify({ online: Object.keys(presence.list(topic)) });
      for (const socket of sockets) socket.send(text);
    }
  }

  return function addSocket(topic, user, socket, connection) {
    presence.track(connection, topic, user);
    if (!rooms.has(topic)) {
      rooms.set(topic, { events: presence.watch(topic), sockets: new Set() });
      push(topic, rooms.get(topic));
    }
    const { events, sockets } = rooms.get(topic);
    sockets.add(socket);
    connection.exited.then(() => {
      sockets.delete(socket);
      if (sockets.size > 0) return;
      rooms.delete(topic);
      events.return(); // ends the watch
    });
  };
}
