import type { Msg, NatsConnection } from "nats";
import { tracerOf } from "../../api/inside.ts";
import type { Pid, WaitingOptions } from "../../index.ts";
import { whenAborted } from "../../kernel/abort-listeners.ts";
import {
  BusClosedError,
  CallFailedError,
  messageOf,
  NoSuchNameError,
  TimeoutError,
  UnauthorizedError,
} from "../../kernel/errors/errors.ts";
import { CALL_TIMEOUT } from "../../kernel/internal-symbols.ts";
import { makeHandle } from "../../kernel/method-proxy.ts";
import { capTimeout } from "../../kernel/time/clock.ts";
import { checkKeys } from "../../kernel/validation/options.ts";
import { hasMethod, looseFields } from "../../kernel/validation/unknown-fields.ts";
import { toJson } from "../web/plain-json.ts";
import {
  ERROR_HEADER,
  encodeBody,
  headerOf,
  NOT_STARTED,
  parseBody,
  STATUS_HEADER,
  traceHeadersOf,
} from "./messages.ts";
import { type BridgeParts, CONNECTION_CLOSED } from "./subscriber.ts";
import { checkSyntax } from "./syntax.ts";

const OPTIONS = new Set(["timeoutMs", "signal"]);
const MAY_HAVE_RUN = { outcome: "unknown" } as const;

/** Returns the proxy through which a program calls a NATS service. */
export function natsHandle(
  { connection, node }: BridgeParts,
  prefix: string,
  options: WaitingOptions,
): object {
  checkSyntax("subject", prefix, "prefix");
  checkKeys(options, OPTIONS, "service()");
  // The NATS client passes the timeout to `setTimeout`.
  const timeout = Math.ceil(capTimeout(Reflect.get(node, CALL_TIMEOUT).call(node, options)));
  const { signal } = options;

  function send(subject: string, input: unknown, trace: string | undefined): Promise<Msg> {
    try {
      checkSyntax("subject", subject);
      const headers = trace === undefined ? undefined : traceHeadersOf(trace);
      const body = encodeBody(connection, input === undefined ? "" : toJson(input, "input"), headers);
      if (connection.isClosed()) throw new BusClosedError(CONNECTION_CLOSED);
      return connection.request(subject, body, { timeout, ...(headers && { headers }) });
    } catch (error) {
      throw Object.assign(Object(error), NOT_STARTED);
    }
  }

  async function call(subject: string, input: unknown, trace?: string): Promise<unknown> {
    signal?.throwIfAborted();
    const request = send(subject, input, trace);
    const reply = await new Promise<Msg>((resolve, reject) => {
      const stopListening = whenAborted(signal, () => reject(signal?.reason));
      void request
        .then(resolve, (error) => reject(translate(error, connection, subject, timeout)))
        .finally(stopListening);
    });
    return resultOf(reply, subject);
  }

  return makeHandle("NatsHandle", {
    hasDefinition: false,
    defines: () => false,
    call(method, [input]) {
      const span = tracerOf(node)?.start({ kind: "call", service: prefix, method });
      const result = call(`${prefix}.${method}`, input, span?.context);
      span?.endWith(result);
      // The span has handled a rejection of `result`, but the caller must still do so.
      return span === undefined ? result : result.then();
    },
    address: () => ({ prefix }),
    describe: () => prefix,
  });
}

function resultOf(reply: Msg, subject: string): unknown {
  try {
    const [text, code] = [headerOf(reply, ERROR_HEADER), headerOf(reply, STATUS_HEADER)];
    if (text === undefined && code === undefined) return parseBody(reply);
    throw Object.assign(new Error(text), { code: code ?? "", body: reply.string() });
  } catch (error) {
    throw Object.assign(new CallFailedError(subject as Pid, error), MAY_HAVE_RUN);
  }
}

/** Version 2 of the client has error codes, and version 3 has classes. */
function translate(cause: unknown, connection: NatsConnection, subject: string, timeoutMs: number): Error {
  const { code, name } = looseFields<"code" | "name">(cause);
  if (code === "503" || (hasMethod(cause, "isNoResponders") && cause.isNoResponders()))
    return Object.assign(
      new NoSuchNameError(subject, " No NATS client subscribes to this subject."),
      NOT_STARTED,
    );
  const message = `The NATS request to ${subject} failed: ${messageOf(cause)}`;
  if (/permissions violation/i.test(message))
    return Object.assign(
      new UnauthorizedError(message),
      /for publish/i.test(message) ? NOT_STARTED : MAY_HAVE_RUN,
    );
  // Version 2 also reports a timeout when the connection closes.
  if (connection.isClosed()) return Object.assign(new BusClosedError(CONNECTION_CLOSED), MAY_HAVE_RUN);
  if (code === "TIMEOUT" || name === "TimeoutError")
    return Object.assign(new TimeoutError(`The NATS request to ${subject}`, timeoutMs), MAY_HAVE_RUN);
  return Object.assign(new BusClosedError(message, { cause }), MAY_HAVE_RUN);
}
