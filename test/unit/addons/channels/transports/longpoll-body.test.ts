import { EventEmitter, getEventListeners } from "node:events";
import type { IncomingMessage } from "node:http";
import { beforeEach, describe, expect, test } from "vitest";
import { Bodies } from "../../../../../src/addons/channels/transports/longpoll-http.ts";
import type { Body } from "../../../../../src/addons/web/body.ts";

describe("long-poll request bodies", () => {
  let bodies: Bodies;
  let ending: AbortController;

  beforeEach(() => {
    bodies = new Bodies({ batchBytes: 10, batchesBytes: 15, sockets: 16 });
    ending = new AbortController();
  });

  /** Starts receiving a request whose body the test sends, and records the result. */
  function receive(use: (body: Body) => Promise<Body> = (body) => Promise.resolve(body)) {
    const request = new EventEmitter();
    const body = bodies.receive(request as IncomingMessage, ending.signal, use);
    const send = (text: string) => request.emit("data", Buffer.from(text));
    return { body, request, send, end: () => request.emit("end") };
  }

  test("a request body counts toward the memory limit until it has been handled", async () => {
    let done: (body: Body) => void = () => {};
    const { body, end, send } = receive((whole) => new Promise((resolve) => (done = () => resolve(whole))));
    send("ä");
    send("bc");
    end();
    expect(bodies.bytes).toBe(4);
    await new Promise((resolve) => setImmediate(resolve));
    expect(bodies.bytes).toBe(4);
    done({ kind: "aborted" });
    expect(await body).toEqual({ kind: "complete", bytes: Buffer.from("äbc") });
    expect(bodies.bytes).toBe(0);
  });

  test("request body chunks are copied as they arrive, so the original buffers are not retained", async () => {
    const { body, end, request } = receive();
    const parts = [..."äbcdefgh"].map((text) => Buffer.from(text));
    for (const part of parts) request.emit("data", part);
    for (const part of parts) part.fill("?");
    end();
    expect(await body).toEqual({ kind: "complete", bytes: Buffer.from("äbcdefgh") });
  });

  test("a request body is rejected and freed as soon as it exceeds the size limit", async () => {
    const { body, request, send } = receive();
    send("12345");
    send("678901");
    expect(await body).toEqual({ kind: "tooLarge" });
    expect(request.eventNames()).toEqual([]);
    expect(bodies.bytes).toBe(0);
  });

  test("a request body is refused while all bodies together exceed the memory limit", async () => {
    const first = receive();
    first.send("12345678");
    const second = receive();
    second.send("1234567");
    expect(bodies.bytes).toBe(15);
    second.send("8");
    expect(await second.body).toEqual({ kind: "noRoom" });
    expect(bodies.bytes).toBe(8);
    const third = receive();
    third.send("1234567");
    third.end();
    expect(await third.body).toEqual({ kind: "complete", bytes: Buffer.from("1234567") });
    first.end();
    expect(await first.body).toEqual({ kind: "complete", bytes: Buffer.from("12345678") });
    expect(bodies.bytes).toBe(0);
  });

  test("small request bodies are accepted even when large ones have used up the shared limit", async () => {
    bodies = new Bodies({ batchBytes: 20, batchesBytes: 15, sockets: 5 });
    const long = [receive(), receive()];
    for (const { send } of long) send("12345678");
    expect(bodies.bytes).toBe(10);
    const full = receive();
    full.send("123");
    full.send("456789");
    expect(await full.body).toEqual({ kind: "noRoom" });
    // Bytes beyond a body's own allowance count against the shared limit.
    long[0]?.send("12345");
    expect(bodies.bytes).toBe(15);
    for (const _ of Array.from({ length: 4 })) {
      const small = receive();
      small.send("1");
      small.send("23");
      small.end();
      expect(await small.body).toEqual({ kind: "complete", bytes: Buffer.from("123") });
    }
    for (const { end } of long) end();
    await Promise.all(long.map(({ body }) => body));
    expect(bodies.bytes).toBe(0);
  });

  test("a request body is abandoned when its connection closes or its reader cancels", async () => {
    const cut = receive();
    cut.send("1");
    cut.request.emit("close");
    expect(await cut.body).toEqual({ kind: "aborted" });
    const unwanted = receive();
    unwanted.send("1");
    ending.abort();
    expect(await unwanted.body).toEqual({ kind: "aborted" });
    expect(await receive().body).toEqual({ kind: "aborted" });
    expect(bodies.bytes).toBe(0);
    expect(getEventListeners(ending.signal, "abort")).toEqual([]);
  });

  test("a request body releases its memory even if its handler fails", async () => {
    const { body, end, send } = receive(() => Promise.reject(new Error("on purpose")));
    send("1");
    end();
    await expect(body).rejects.toThrow("on purpose");
    expect(bodies.bytes).toBe(0);
  });
});
