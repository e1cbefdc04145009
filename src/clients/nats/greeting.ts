import { createConnection } from "node:net";
import { afterActiveTime } from "../../kernel/time/active-time.ts";
import type { Clock } from "../../kernel/time/clock.ts";
import { isRecord } from "../../kernel/validation/unknown-fields.ts";
import { withoutHostName } from "../options.ts";
import { ConnectionClosed } from "./first-successful.ts";
import { NOT_NATS, ServerReader } from "./server-reader.ts";

type Greeting =
  | { readonly kind: "greeted"; readonly info: Readonly<Record<string, unknown>> }
  /** Nothing is listening, or the address is unreachable. */
  | { readonly kind: "refused"; readonly error: Error }
  /** The connection attempt or the wait for the INFO line timed out. */
  | { readonly kind: "silent"; readonly error: Error }
  /** The server rejected this client with an error, for example because it has reached its connection limit. */
  | { readonly kind: "turnedAway"; readonly error: Error }
  /** Something other than a NATS server is listening. */
  | { readonly kind: "foreign"; readonly error: Error };

interface GreetingRequest {
  readonly host: string;
  readonly port: number;
  readonly timeoutMs: number;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/**
 * Probes an address by waiting for the INFO line that a NATS server sends first, and always closes the socket afterwards. The
 * client of package `nats` is unsuitable for this: it leaves its socket open if the peer is silent, and cannot be aborted.
 * Resolves with the kind "refused" when the signal aborts.
 */
export function readGreeting(request: GreetingRequest): Promise<Greeting> {
  const { host, port, signal } = request;
  return new Promise((resolve) => {
    const socket = createConnection({ host, port });
    const settle = (greeting: Greeting): void => {
      cancel();
      signal.removeEventListener("abort", onAbort);
      // Ignore later errors. Without a listener, they would be thrown.
      socket.removeAllListeners().on("error", () => undefined);
      socket.destroy();
      resolve(greeting);
    };
    const onAbort = (): void => settle({ kind: "refused", error: new Error("aborted") });
    const cancel = afterActiveTime(request.clock, request.timeoutMs, () => {
      settle({ kind: "silent", error: new Error(`no answer within ${request.timeoutMs} ms`) });
    });
    signal.addEventListener("abort", onAbort, { once: true });
    if (signal.aborted) return onAbort();
    // A host name with several addresses gives one aggregate error, which has a code but no message.
    socket.on("error", (error: NodeJS.ErrnoException) => {
      const described = error.message === "" ? new Error(error.code ?? "no answer", { cause: error }) : error;
      settle({ kind: "refused", error: withoutHostName(described) });
    });
    socket.on("close", () =>
      settle({ kind: "refused", error: new ConnectionClosed("the connection was closed before an answer") }),
    );
    let greeting: Greeting | undefined;
    const reader = new ServerReader({
      onInfo(json) {
        const info: unknown = JSON.parse(json);
        if (!isRecord(info)) throw new Error(NOT_NATS);
        greeting ??= { kind: "greeted", info };
      },
      // A server at its connection limit sends INFO before its error.
      onError(errorText) {
        greeting = { kind: "turnedAway", error: new Error(`the server refuses connections: ${errorText}`) };
      },
      onMessage() {
        throw new Error(NOT_NATS);
      },
      onPing() {},
      onPong() {},
    });
    socket.on("data", (chunk) => {
      try {
        reader.push(chunk);
      } catch {
        settle({ kind: "foreign", error: new Error(NOT_NATS) });
        return;
      }
      if (greeting !== undefined) settle(greeting);
    });
  });
}
