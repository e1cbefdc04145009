import type { Pid } from "../../../kernel/ids.ts";
import { Value } from "../../../kernel/values/value.ts";
import type { NodeCore } from "../../../node/core.ts";
import type { Span } from "../../../runtime/telemetry/tracer.ts";
import { REPEATED_FAMILY, type Stream } from "../../../wire/frame.ts";
import { payloadOf, withTrace } from "../../../wire/payload.ts";
import type { NodeTopics, Recipients, TopicRoute } from "../node-topics.ts";
import { headers } from "./protocol.ts";
import type { BusRouter } from "./router.ts";

const NO_HEADER: Stream = { family: REPEATED_FAMILY, prelude: new Uint8Array(0) };
const EVERYBODY: Recipients = {};

/** A topic is a subject of the bus. Only the nodes that have subscribers know it. */
export class BusRoute implements TopicRoute {
  readonly #core: NodeCore;
  readonly #router: BusRouter;
  readonly #name: string;
  readonly #topics: NodeTopics;

  constructor(core: NodeCore, router: BusRouter, name: string, topics: NodeTopics) {
    this.#core = core;
    this.#router = router;
    this.#name = name;
    this.#topics = topics;
    router.topics.set(name, topics);
  }

  add(topic: string): void {
    this.#router.interest.add(this.#router.subjects.messages(this.#name, topic), this.#topics, topic);
  }

  remove(topic: string): void {
    this.#router.interest.remove(this.#router.subjects.messages(this.#name, topic));
  }

  publish(topic: string, message: unknown, recipients = EVERYBODY): void {
    const span = this.#core.tracer?.start({ kind: "broadcast", name: topic });
    if (span === undefined) this.#publish(topic, message, recipients, undefined);
    else this.#publishIn(span, topic, message, recipients);
  }

  #publishIn(span: Span, topic: string, message: unknown, recipients: Recipients): void {
    span.cover(() => this.#publish(topic, message, recipients, span.context));
  }

  #publish(
    topic: string,
    message: unknown,
    { except, from, only }: Recipients,
    span: string | undefined,
  ): void {
    const { machine, message: limit, self } = this.#core;
    const { hasPeers, sender, subjects } = this.#router;
    const value = Value.encode(message, limit, "message");
    if (only === undefined) {
      if (hasPeers) sender.send(subjects.messages(this.#name, topic), streamOf(from, span), value.bytes);
    } else if (only !== "local" && only !== self) {
      if (machine.isUp(only))
        sender.send(subjects.node(only), streamOf(from, span, this.#name, topic), value.bytes);
      return;
    }
    if (this.#topics.of(topic).size > 0)
      this.#topics.deliver(topic, withTrace(payloadOf(value), span, topic), from, except);
  }
}

function streamOf(from: Pid | undefined, span: string | undefined, name?: string, topic?: string): Stream {
  if ((from ?? span ?? name) === undefined) return NO_HEADER;
  return { family: REPEATED_FAMILY, prelude: headers.encode({ kind: "header", from, span, name, topic }) };
}
