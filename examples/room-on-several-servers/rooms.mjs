import { BusClosedError, createPubSub, NameTakenError, NodeDownError } from "rollcall";

export async function startRoom(node, id, state) {
  if (!state && node.names.whereis(`room:${id}`)) return;
  while (true) {
    const host = node.groups.pick("room-hosts", "random");
    if (!host) throw new Error(`No server can take room ${id}.`);
    const answer = await node.call(host.pid, { id, state }, { timeoutMs: 20_000 });
    if (answer !== "draining") return;
  }
}

export function hostRooms(node) {
  const host = node.spawn(({ id, state }) => openRoom(node, id, state), {
    concurrency: 1_000,
    onNotice: ({ kind }) => kind === "draining" && node.groups.leave("room-hosts", host),
  });
  node.groups.join("room-hosts", host);
}

async function openRoom(node, id, handed) {
  const name = `room:${id}`;
  const pubsub = createPubSub(node);
  let state = handed ?? { run: crypto.randomUUID(), seq: 0, lines: [] };
  let hasMoved = false;

  async function handle(message) {
    await named;
    if (hasMoved) return node.call({ name }, message);
    if (message.kind === "snapshot") return state;
    if (message.kind === "say") {
      const { run, seq, lines } = state;
      pubsub.broadcast(name, { run, seq: seq + 1, line: message.line });
      state = { run, seq: seq + 1, lines: [...lines, message.line].slice(-100) };
    }
    if (message.kind === "move") {
      await startRoom(node, id, state);
      hasMoved = true;
    }
  }

  const room = node.spawn(handle, {
    onNotice: ({ kind, deadlineMs }) =>
      kind === "draining" && node.call(room, { kind: "move" }, { timeoutMs: deadlineMs }),
  });
  const named = handed ? node.names.transfer(name, room) : node.names.register(name, room);
  try {
    await named;
  } catch (error) {
    room.exit();
    if (error instanceof BusClosedError || error instanceof NodeDownError) return "draining";
    if (!(error instanceof NameTakenError)) throw error;
  }
  await node.settled(); // all nodes now know the name's holder
}
