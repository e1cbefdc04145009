import type { IncomingMessage } from "node:http";
import { Duplex } from "node:stream";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import type { Clients } from "../../../../../src/addons/channels/client-admission.ts";
import { checkLimits } from "../../../../../src/addons/channels/limits/limits.ts";
import { WebSocketHttp } from "../../../../../src/addons/channels/transports/websocket-http.ts";
import { fakeRealClock } from "../../../../support/clocks/fake-real-clock.ts";

describe("a refused WebSocket upgrade", () => {
  beforeEach(() => {
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
    fakeRealClock();
  });

  afterEach(() => {
    vi.useRealTimers();
  });

  const clients = { checkOrigin: () => "refused" } as unknown as Clients;
  const request = { headers: {} } as IncomingMessage;

  function refuse(socket: Duplex): void {
    const http = new WebSocketHttp(clients, checkLimits({ closeMs: 100 }));
    void http.handle(request, socket, Buffer.alloc(0), new URLSearchParams());
  }

  test("a refused WebSocket upgrade is closed after a timeout if the peer never reads", () => {
    const written: string[] = [];
    const socket = new Duplex({
      read() {},
      // The write never completes, because the peer does not read.
      write: (chunk: Buffer) => void written.push(chunk.toString()),
    });
    refuse(socket);
    expect(written).toEqual([expect.stringMatching(/^HTTP\/1\.1 403 /)]);
    vi.advanceTimersByTime(99);
    expect(socket.destroyed).toBe(false);
    vi.advanceTimersByTime(1);
    expect(socket.destroyed).toBe(true);
  });

  test("a refused WebSocket upgrade leaves no timer after its socket closes", async () => {
    const socket = new Duplex({ read() {}, write: (_chunk, _encoding, done) => done() });
    const closed = new Promise((resolve) => socket.once("close", resolve));
    refuse(socket);
    await closed;
    expect(vi.getTimerCount()).toBe(0);
  });
});
