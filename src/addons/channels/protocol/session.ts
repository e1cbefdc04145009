import type { ClientMessage, Ref, ServerMessage } from "./messages.ts";
import type { Reply } from "./reply.ts";
import { HEARTBEAT_TOPIC } from "./wire.ts";

/**
 * A session has at most one channel per topic, so the topic identifies it. A channel must report nothing after `refused` or
 * `ended`, because the topic may then belong to its successor.
 */
export type SessionInput =
  | { readonly kind: "received"; readonly message: ClientMessage }
  | { readonly kind: "admitted"; readonly topic: string }
  | {
      readonly kind: "refused";
      readonly topic: string;
      readonly reason: string;
      readonly message?: string | undefined;
    }
  | { readonly kind: "replied"; readonly topic: string; readonly ref: Ref; readonly reply: Reply }
  | { readonly kind: "ended"; readonly topic: string; readonly crashed: boolean }
  /** The connection has closed. */
  | { readonly kind: "closed" };

/** An effect that reaches a channel may cause further inputs at once. It comes after all `send` effects of its step. */
export type SessionEffect =
  | { readonly kind: "send"; readonly message: ServerMessage }
  | { readonly kind: "count"; readonly refusal: "topic" | "channels" }
  | { readonly kind: "start"; readonly message: ClientMessage }
  | { readonly kind: "handle"; readonly message: ClientMessage }
  /** The channel is to finish its queued events, and then end. */
  | { readonly kind: "stop"; readonly topic: string };

interface Join {
  readonly topic: string;
  readonly joinRef: Ref;
  /** The ref of the join message. */
  readonly ref: Ref;
  readonly paramsBytes: number;
  phase: "joining" | "joined" | "ending";
  /** The ref of a leave that is answered when the channel has ended. */
  leaveRef: Ref | undefined;
  /** A newer join of the topic, which starts when this channel has ended. */
  successor: ClientMessage | undefined;
}

export interface SessionRules {
  /** The maximum number of joined topics. */
  readonly channels: number;
  isRoutable(topic: string): boolean;
}

/** The protocol's rules for the joins of one connection, as a state machine without sockets, timers or promises. */
export class ChannelSession {
  /** The memory of the parameters of all joins, including those that wait for an earlier channel to end. */
  paramsBytes = 0;
  readonly #rules: SessionRules;
  readonly #joins = new Map<string, Join>();
  #isClosed = false;

  constructor(rules: SessionRules) {
    this.#rules = rules;
  }

  step(input: SessionInput): readonly SessionEffect[] {
    if (input.kind === "received") return this.#isClosed ? [] : this.#received(input.message);
    if (input.kind === "closed") return this.#closed();
    const join = this.#joins.get(input.topic);
    if (join === undefined) return [];
    if (input.kind === "ended" || input.kind === "refused") {
      this.#joins.delete(join.topic);
      this.paramsBytes -= join.paramsBytes + (join.successor?.paramsBytes ?? 0);
    }
    if (this.#isClosed) return [];
    switch (input.kind) {
      case "admitted":
        if (join.phase !== "joining") return [];
        join.phase = "joined";
        return [ok(join)];
      case "refused":
        return join.phase === "joining"
          ? [error(join, input.reason, input.message)]
          : this.#ended(join, false);
      case "replied":
        return [reply({ joinRef: join.joinRef, ref: input.ref, topic: join.topic }, input.reply)];
      case "ended":
        return this.#ended(join, input.crashed);
    }
  }

  #received(message: ClientMessage): readonly SessionEffect[] {
    const { event, ref, topic } = message;
    if (topic === HEARTBEAT_TOPIC && event === "heartbeat") return [ok({ joinRef: null, ref, topic })];
    switch (event) {
      case "phx_join":
        return this.#join(message);
      case "phx_leave":
        return this.#leave(message);
      default:
        return this.#event(message);
    }
  }

  #join(message: ClientMessage): readonly SessionEffect[] {
    if (!this.#rules.isRoutable(message.topic)) return unmatched(message);
    const current = this.#joins.get(message.topic);
    if (current === undefined) {
      if (this.#joins.size < this.#rules.channels) return [this.#start(message)];
      return [error(message, "too many channels joined"), { kind: "count", refusal: "channels" }];
    }
    const replaced = current.successor;
    this.#setSuccessor(current, message);
    if (replaced !== undefined) return [closed(replaced)];
    if (current.phase === "ending") return [];
    current.phase = "ending";
    return [closed(current), { kind: "stop", topic: current.topic }];
  }

  #setSuccessor(join: Join, successor: ClientMessage | undefined): void {
    this.paramsBytes += (successor?.paramsBytes ?? 0) - (join.successor?.paramsBytes ?? 0);
    join.successor = successor;
  }

  #start(message: ClientMessage): SessionEffect {
    const { joinRef, paramsBytes = 0, ref, topic } = message;
    this.paramsBytes += paramsBytes;
    this.#joins.set(topic, {
      topic,
      joinRef,
      ref,
      paramsBytes,
      phase: "joining",
      leaveRef: undefined,
      successor: undefined,
    });
    return { kind: "start", message };
  }

  #leave(message: ClientMessage): readonly SessionEffect[] {
    const current = this.#joins.get(message.topic);
    if (current === undefined) return [ok(message)];
    const { successor } = current;
    if (successor !== undefined && belongsTo(message, successor)) {
      this.#setSuccessor(current, undefined);
      return [ok(message), closed(successor)];
    }
    if (!belongsTo(message, current)) return [];
    if (current.phase === "ending") return [ok(message)];
    current.phase = "ending";
    current.leaveRef = message.ref;
    return [{ kind: "stop", topic: current.topic }];
  }

  #event(message: ClientMessage): readonly SessionEffect[] {
    const current = this.#joins.get(message.topic);
    if (current === undefined) return unmatched(message);
    if (!belongsTo(message, current.successor ?? current)) return [];
    return current.phase === "ending" ? unmatched(message) : [{ kind: "handle", message }];
  }

  #ended(join: Join, crashed: boolean): readonly SessionEffect[] {
    const effects = endMessages(join, crashed);
    return join.successor === undefined ? effects : [...effects, this.#start(join.successor)];
  }

  #closed(): readonly SessionEffect[] {
    this.#isClosed = true;
    const running = [...this.#joins.values()].filter(({ phase }) => phase !== "ending");
    for (const join of running) join.phase = "ending";
    return running.map(({ topic }) => ({ kind: "stop", topic }));
  }
}

type Header = Pick<ClientMessage, "joinRef" | "ref" | "topic">;

function endMessages(join: Join, crashed: boolean): readonly SessionEffect[] {
  const { joinRef, leaveRef, phase, topic } = join;
  if (leaveRef !== undefined) return [ok({ joinRef, ref: leaveRef, topic }), closed(join)];
  // The client got `phx_close` when it joined again.
  if (phase === "ending") return [];
  return [crashed ? { kind: "send", message: { kind: "crashed", joinRef, topic } } : closed(join)];
}

function reply({ joinRef, ref, topic }: Header, { status, json }: Reply): SessionEffect {
  return { kind: "send", message: { kind: "reply", joinRef, ref, topic, status, json } };
}

function ok(header: Header): SessionEffect {
  return reply(header, { status: "ok", json: "{}" });
}

function error(header: Header, reason: string, message?: string): SessionEffect {
  return reply(header, { status: "error", json: JSON.stringify({ reason, message }) });
}

function unmatched(header: Header): readonly SessionEffect[] {
  return [error(header, "unmatched topic"), { kind: "count", refusal: "topic" }];
}

function closed({ joinRef, topic }: Header): SessionEffect {
  return { kind: "send", message: { kind: "closed", joinRef, topic } };
}

/** False for a late message of an earlier join. */
function belongsTo(message: ClientMessage, join: Header): boolean {
  return message.joinRef === null || message.joinRef === join.joinRef;
}
