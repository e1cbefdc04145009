import type { IncomingMessage } from "node:http";
import { beforeEach, expect, test } from "vitest";
import { Clients } from "../../../../src/addons/channels/clients.ts";
import type { User } from "../../../../src/channels.ts";
import { RecordingTransport, serveWithoutSockets } from "../../../support/channels-connection.ts";
import { Shells } from "../../../support/shells.ts";

let clients: Clients;
let result: unknown;

beforeEach(async () => {
  result = { id: "ann" };
  const node = await new Shells("clients").start("a");
  const { services, settings } = serveWithoutSockets(node, { connect: () => result as User });
  clients = new Clients(settings, services);
});

const admit = () =>
  clients.admit({ headers: {}, socket: {} } as IncomingMessage, new URLSearchParams("vsn=2.0.0"), undefined);

test.each([
  ["draining the server", () => clients.stopAccepting(), ["restart"]],
  ["disconnecting its user", () => clients.disconnect("ann"), ["disconnected"]],
  ["disconnecting another user", () => clients.disconnect("bob"), []],
])(
  "a drain or disconnect also applies to a user's socket that is about to open: %s",
  async (_what, intervene, closes) => {
    const admission = await admit();
    intervene();
    const transport = new RecordingTransport();
    if (admission.kind === "admitted") admission.open(transport);
    expect([admission.kind, transport.closes]).toEqual(["admitted", closes]);
    clients.disconnect("ann");
    await clients.ended();
    expect(clients.connections).toEqual([]);
  },
);

test("disconnecting a user also rejects their connection that is still being authenticated", async () => {
  result = Promise.resolve({ id: "ann" });
  const earlier = admit();
  clients.disconnect("ann");
  const later = admit();
  expect([(await earlier).kind, (await later).kind]).toEqual(["full", "admitted"]);
});

test.each([
  [undefined, "refused"],
  [null, "refused"],
  [{ id: "a", expiresMs: 1e12 }, "refused"],
  [true, "full"],
  [{}, "full"],
  [{ id: 7 }, "full"],
  [{ id: "" }, "full"],
  [{ id: "a", expiresMs: 1 }, "full"],
  [{ id: "a", expiresMs: Number.NaN }, "full"],
])(
  "a WebSocket client is rejected if authentication returns no valid user: %j (result: %s)",
  async (user, kind) => {
    result = user;
    expect(await admit()).toEqual({ kind });
  },
);

test.each([
  ["REFUSED", { kind: "refused", message: "Banned." }],
  ["ECONNRESET", { kind: "full" }],
])(
  "a client sees an authentication error's message only if the error is a refusal (%s)",
  async (code, admission) => {
    result = Promise.reject(Object.assign(new Error("Banned."), { code }));
    expect(await admit()).toEqual(admission);
  },
);
