import { createPubSub } from "rollcall";

export async function* follow(node, id, signal) {
  const name = `room:${id}`;
  const snapshot = () => node.call({ name }, { kind: "snapshot" }, { signal });

  const updates = createPubSub(node).messages(name, { signal }); // 1. subscribe
  await node.settled({ signal }); // 2. wait until all nodes know that
  let last = await snapshot(); // 3. get the state
  yield last;
  for await (const update of updates) {
    const ahead = update.run === last.run ? update.seq - last.seq : Infinity;
    if (ahead <= 0) continue; // 4. skip what the snapshot contains
    last = ahead === 1 ? update : await snapshot();
    yield last;
  }
}
