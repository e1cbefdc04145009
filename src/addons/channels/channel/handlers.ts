import { InvalidArgumentError } from "../../../kernel/errors/errors.ts";
import { quote } from "../../../kernel/errors/quote.ts";
import { refusalIn } from "../../../kernel/errors/refusal.ts";
import { isThenable } from "../../../kernel/user-code.ts";
import type { AcceptedEvent, AnyContext } from "../definitions.ts";
import type { ClientMessage } from "../protocol/messages.ts";
import { errorReply, FAILED, isForClient, NOT_STARTED, okReply, type Reply } from "../protocol/reply.ts";
import { validate } from "../schema.ts";
import type { ChannelView } from "./channel-types.ts";

/** Validates an event and runs its handler. Never throws or rejects. */
export function runHandler(
  channel: ChannelView,
  { event, payload }: ClientMessage,
  { handler, schema }: AcceptedEvent,
  context: () => AnyContext,
): Reply | Promise<Reply> {
  const { services, topic } = channel;
  const failed = (error: unknown, message: string, reply: Reply): Reply => {
    // An aborted `signal` is expected to make handlers throw.
    if (!channel.isJoined && isAbortError(error)) services.logger.debug({ topic, event, error }, message);
    else services.emitter.report({ topic, event, error }, message);
    return reply;
  };
  const encode = (value: unknown): Reply => {
    try {
      return okReply(value);
    } catch (error) {
      return failed(error, "The result of a handler is not plain JSON.", FAILED);
    }
  };
  const call = (input: unknown): Reply | Promise<Reply> =>
    attempt(
      () => handler(input, context()),
      encode,
      (error) => {
        const shown = isForClient(error) ? error : refusalIn(error);
        return shown !== undefined && !services.emitter.isOwn(error)
          ? errorReply(shown, "unknown")
          : failed(error, "A handler threw an error.", FAILED);
      },
    );
  const reply = attempt(
    () => validate(schema, payload, "input"),
    (input) => {
      if ("error" in input) return invalid(channel, input.error);
      return channel.mayStartHandler() ? call(input.value) : NOT_STARTED;
    },
    (error) => failed(error, "The schema of an event threw an error.", NOT_STARTED),
  );
  if (reply instanceof Promise)
    services.warnIfSlow(reply, () => ({
      callback: `on.${event}`,
      subject: `topic ${quote(topic)}`,
      details: { topic, event },
    }));
  return reply;
}

export function refuseUnknown(channel: ChannelView, event: string): Reply {
  const message = `This channel does not accept the event ${quote(event)}.`;
  return invalid(channel, new InvalidArgumentError("event", event, "an accepted event", message));
}

function invalid({ services }: ChannelView, error: InvalidArgumentError): Reply {
  services.counts.refused.event += 1;
  return errorReply(error, "none");
}

/** Runs application code, and continues synchronously unless it returns a promise. `onError` does not see errors of `onValue`. */
function attempt<T>(
  run: () => T | PromiseLike<T>,
  onValue: (value: T) => Reply | Promise<Reply>,
  onError: (error: unknown) => Reply,
): Reply | Promise<Reply> {
  let result: T | PromiseLike<T>;
  try {
    result = run();
  } catch (error) {
    return onError(error);
  }
  return isThenable(result)
    ? Promise.resolve(result as PromiseLike<T>).then(onValue, onError)
    : onValue(result as T);
}

function isAbortError(error: unknown): boolean {
  return (error as Partial<Error> | undefined)?.name === "AbortError";
}
