import { readFileSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createSecureContext, TLSSocket } from "node:tls";
import { connect as connectV3 } from "@nats-io/transport-node";
import { connect as connectV2 } from "nats";
import { afterEach, describe, expect, test, vi } from "vitest";
import { natsBus } from "../../../src/bus/nats.ts";
import type { Bus } from "../../../src/bus/port.ts";
import { firstSuccessful } from "../../../src/clients/nats/first-successful.ts";
import { readGreeting } from "../../../src/clients/nats/greeting.ts";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";
import { RealClock } from "../../support/clocks/real-clock.ts";
import { eventually } from "../../support/eventually.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";
import { NodeProcess } from "../../support/processes/node-process.ts";
import { makeCertificates } from "../../support/servers/certificates.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";
import { withSilentDnsServer } from "../../support/servers/silent-dns-server.ts";

const disposables: AsyncDisposable[] = [];
afterEach(async () => {
  vi.restoreAllMocks();
  for (const disposable of disposables.splice(0).reverse()) await disposable[Symbol.asyncDispose]();
});

function keep<T extends AsyncDisposable>(disposable: T): T {
  disposables.push(disposable);
  return disposable;
}

async function connectPeer(bus: Bus): Promise<BusPeer> {
  const peer = await BusPeer.connect(bus, "a");
  keep({ [Symbol.asyncDispose]: () => peer.connection.close() });
  return peer;
}

describe("wall clock set back by an hour", () => {
  const userOptions = { maxReconnectAttempts: -1, reconnectTimeWait: 100 };
  test.each<[string, (servers: string) => Promise<Bus>]>([
    ["given server URLs", async (servers) => natsBus({ servers })],
    [
      "given a connection from version 2 of the nats client",
      async (servers) => {
        const connection = await connectV2({ servers, ...userOptions });
        keep({ [Symbol.asyncDispose]: () => connection.close() });
        return natsBus({ connection });
      },
    ],
    [
      "given a connection from version 3 of the nats client",
      async (servers) => {
        const connection = await connectV3({ servers, ...userOptions });
        keep({ [Symbol.asyncDispose]: () => connection.close() });
        return natsBus({ connection });
      },
    ],
  ])("the bus reconnects after the wall clock is set back an hour, %s", async (_name, makeBus) => {
    const server = keep(await NatsServer.start());
    const peer = await connectPeer(await makeBus(server.url));
    const now = Date.now;
    let stepMs = 3_600_000;
    vi.spyOn(Date, "now").mockImplementation(() => now() - stepMs);
    await server.kill();
    // Sets the clock back again during the reconnect.
    await eventually(() => !peer.connection.connected);
    stepMs *= 2;
    await server.run();
    await eventually(() => peer.connection.epoch === 2);
  });
});

describe("an event loop that is blocked at startup for longer than the connect timeout", () => {
  const standStill = async (): Promise<void> => {
    // Lets the connection attempt start.
    await new Promise((resolve) => setImmediate(resolve));
    const endsAtMs = performance.now() + 1_000;
    while (performance.now() < endsAtMs);
  };

  test.each(["127.0.0.1", "localhost"])(
    "connecting to NATS at %s survives an event loop stall longer than the timeout",
    async (host) => {
      const server = keep(await NatsServer.start());
      const connecting = connectPeer(natsBus({ servers: `${host}:${server.port}`, dialTimeoutMs: 500 }));
      await standStill();
      await (await connecting).connection.flush();
    },
  );

  test("joining the embedded bus survives an event loop stall longer than the timeout", async () => {
    const { port } = keep(await NatsServer.start());
    const { signal } = new AbortController();
    const clock = new RealClock();
    const greeting = readGreeting({ host: "127.0.0.1", port, timeoutMs: 500, clock, signal });
    await standStill();
    expect(await greeting).toMatchObject({ kind: "greeted" });
  });
});

describe("host names", () => {
  test("NATS host names resolve through the system resolver, even if DNS is silent", async () => {
    const server = keep(await NatsServer.start());
    const questions = await withSilentDnsServer(async () => {
      for (const host of ["localhost", "localhost.", "LOCALHOST"]) {
        const peer = await connectPeer(natsBus({ servers: `${host}:${server.port}` }));
        await peer.connection.flush();
      }
    });
    expect(questions).toBe(0);
  });

  test("the TLS handshake sends the NATS host name as SNI", async () => {
    const directory = await mkdtemp(join(tmpdir(), "rollcall-sni-"));
    keep({ [Symbol.asyncDispose]: () => rm(directory, { recursive: true }) });
    const files = makeCertificates(directory);
    const asked: string[] = [];
    const sockets = new Set<Socket>();
    const secureContext = createSecureContext({
      cert: readFileSync(files.cert),
      key: readFileSync(files.key),
    });
    const gateway = createServer((socket) => {
      sockets.add(socket);
      const info = { server_id: "T", server_name: "t", version: "2.9.0", max_payload: 1_024, client_id: 1 };
      // Data after the greeting was sent before TLS began, so the client must ignore it.
      socket.write(`INFO ${JSON.stringify({ ...info, tls_required: true })}\r\nMSG a 1 1000\r\n`);
      const encrypted = new TLSSocket(socket, {
        isServer: true,
        secureContext,
        SNICallback: (name, answer) => {
          asked.push(name);
          answer(null, secureContext);
        },
      });
      encrypted.on("error", () => undefined);
      encrypted.on("data", (data) =>
        encrypted.write("PONG\r\n".repeat(String(data).split("PING").length - 1)),
      );
    });
    await new Promise<void>((resolve) => gateway.listen(0, "127.0.0.1", resolve));
    keep({
      [Symbol.asyncDispose]: async () => {
        for (const socket of sockets) socket.destroy();
        gateway.close();
      },
    });
    const { port } = gateway.address() as AddressInfo;
    const tls = { caFile: files.ca };
    await connectPeer(natsBus({ servers: `tls://localhost:${port}`, tls }));
    await connectPeer(natsBus({ servers: `tls://localhost.:${port}`, tls }));
    // An IP address is not sent as SNI, but the certificate may be issued for it.
    await connectPeer(natsBus({ servers: `tls://127.0.0.1:${port}`, tls }));
    expect(asked).toEqual(["localhost", "localhost"]);
  });
});

describe("a host with several addresses", () => {
  const clock = new VirtualClock();
  const { signal } = new AbortController();
  const settle = async (): Promise<void> => {
    for (let turn = 0; turn < 10; turn += 1) await Promise.resolve();
  };

  test("connecting to NATS tries the host's next IP address when one fails or stays silent", async () => {
    const begun: string[] = [];
    const given = new Map<string, AbortSignal>();
    const outcome = firstSuccessful(
      ["dead", "silent", "well", "never"],
      (address, attempt) => {
        begun.push(address);
        given.set(address, attempt.signal);
        if (address === "dead") return Promise.reject(new Error("refused"));
        if (address === "silent") return new Promise<string>(() => undefined);
        attempt.onGreeted();
        return new Promise<string>((resolve) => clock.after(900, () => resolve(address)));
      },
      () => undefined,
      { clock, signal },
    );
    await settle();
    expect(begun).toEqual(["dead", "silent"]);
    clock.advanceBy(1_000);
    await settle();
    // An address that has sent its greeting gets a longer head start.
    expect(begun).toEqual(["dead", "silent", "well"]);
    clock.advanceBy(200);
    await expect(outcome).resolves.toBe("well");
    expect([given.get("silent")?.aborted, clock.pending]).toEqual([true, 0]);
  });

  test("the NATS connect error lists the failure of each IP address that was tried", async () => {
    const failing = firstSuccessful(
      ["a", "b"],
      (address) => Promise.reject(new Error(address)),
      () => undefined,
      { clock, signal },
    );
    await expect(failing).rejects.toMatchObject({ errors: [{ message: "a" }, { message: "b" }] });
    const discarded: string[] = [];
    const slow = firstSuccessful(
      ["late", "first"],
      (address) =>
        new Promise<string>((resolve) => clock.after(address === "late" ? 400 : 100, () => resolve(address))),
      (late) => void discarded.push(late),
      { clock, signal },
    );
    clock.advanceBy(350);
    await expect(slow).resolves.toBe("first");
    clock.advanceBy(100);
    await settle();
    expect(discarded).toEqual(["late"]);
  });
});

test("an otherwise idle process stays alive during a bus outage", async () => {
  const server = keep(await NatsServer.start());
  const script = new URL("./fixtures/waiting-process.ts", import.meta.url);
  const child = keep(new NodeProcess("waiting", script, [server.url]));
  await child.saw("ready");
  await server.kill();
  await child.saw("disconnected");
  await server.run();
  await child.saw("connected");
});
