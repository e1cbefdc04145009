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
  clients.admit({ headers: {} } as IncomingMessage, new URLSearchParams("vsn=2.0.0"), undefined);

test.each([
  ["a drain", () => clients.stopAccepting(), ["restart"]],
  ["a disconnect", () => clients.disconnect("ann"), ["disconnected"]],
  ["another user's disconnect", () => clients.disconnect("bob"), []],
])(
  "%s while a client is being authenticated closes its socket only if that client is affected",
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
  expect([(await earlier).kind, (await later).kind]).toEqual(["refused", "admitted"]);
});

test.each([
  undefined,
  null,
  true,
  {},
  { id: 7 },
  { id: "" },
  { id: "a", expiresMs: 1 },
  { id: "a", expiresMs: Number.NaN },
])(
  "a WebSocket client is refused if the authentication callback returns the invalid result %j",
  async (user) => {
    result = user;
    expect((await admit()).kind).toBe("refused");
  },
);
