const inPieces = () =>
  new TransformStream({
    // each item of a stream must fit in a message
    transform(chunk, out) {
      for (let at = 0; at < chunk.length; at += 65_536) out.enqueue(chunk.subarray(at, at + 65_536));
    },
  });

export async function hold(node, id, handle) {
  const session = node.spawn(
    async ({ url, ...request }) => {
      const { status, headers, body } = await handle(new Request(url, request));
      return {
        status,
        headers: [...headers],
        stream: body && node.streams.spawn(body.pipeThrough(inPieces())).pid,
      };
    },
    { concurrency: 100 },
  );
  await node.names.register(`session:${id}`, session);
  return session;
}

export async function forward(node, id, request) {
  const { url, method, headers, signal } = request;
  const body = request.body && new Uint8Array(await request.arrayBuffer());
  const message = { url, method, headers: [...headers], body };
  const name = `session:${id}`;
  await node.names.waitFor(name, { timeoutMs: 2_000 }).catch(() => {}); // the call reports a missing name
  try {
    // A response that is not streamed begins only when its work is done.
    const { stream, ...response } = await node.call({ name }, message, { timeoutMs: 600_000 });
    if (stream && signal.aborted) await node.streams.cancel(stream); // or it would wait for its first reader
    return new Response(stream && ReadableStream.from(node.streams.read(stream, { signal })), response);
  } catch (error) {
    if (!["NO_SUCH_NAME", "NO_SUCH_PROCESS"].includes(error.code)) throw error;
    return new Response("No such session", { status: 404 });
  }
}
