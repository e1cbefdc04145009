import { connect } from "rollcall/channels/client";
import { showNotice } from "./dom.js";
import ports from "./ports.js";

// The page's own node comes first. If it is gone, the client tries the next one.
const nodes = [...new Set([Number(location.port), ...ports])].map((port) => `//${location.hostname}:${port}`);

export const client = connect(
  nodes.map((node) => `${node}/socket`),
  // Called for each connection, and again before the token expires.
  { token: () => Promise.any(nodes.map(fetchToken)) },
);

async function fetchToken(node) {
  const response = await fetch(`${node}/token?${new URLSearchParams({ user: sessionStorage.user })}`);
  if (!response.ok) throw new Error(`${node} answered ${response.status}.`);
  return response.text();
}

const device = matchMedia("(pointer: coarse)").matches ? "phone" : "computer";

export function listOf(key) {
  return client.live(`list:${key}`, { device });
}

/** Resolves when all calls so far are answered. */
let queue = Promise.resolve();

export function call(list, name, input) {
  const { user } = sessionStorage;
  queue = queue.then(() => send(user, list, name, input));
}

/** The client repeats a call across reconnects, but for 10 s at most. This page keeps trying, unless the list refuses. */
async function send(user, list, name, input) {
  // The next user must not make this one's calls.
  if (user !== sessionStorage.user) return;
  try {
    await listOf(list).calls[name](input);
  } catch ({ code, message }) {
    if (code === "REFUSED" || code === "INVALID_ARGUMENT") return showNotice(message);
    await new Promise((resolve) => setTimeout(resolve, 300));
    // The failed call may have taken effect. All calls but `add` are safe to make twice.
    await send(user, list, name === "add" ? "write" : name, input);
  }
}
