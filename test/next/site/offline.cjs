// Next.js looks for a newer version of itself, but tests may only reach loopback.
const { fetch } = globalThis;
globalThis.fetch = (input, init) =>
  ["127.0.0.1", "localhost"].includes(new URL(input.url ?? input).hostname)
    ? fetch(input, init)
    : Promise.reject(new Error("offline"));
