import type { BusConnection } from "../bus/port.ts";
import type { LimitExceededError } from "../kernel/errors.ts";
import type { Stamp } from "../kernel/hlc.ts";
import type { NodeId } from "../kernel/ids.ts";
import { FlowControl, type FlowOptions } from "./flow-control.ts";
import { FlushWindow } from "./flush-window.ts";
import {
  FLOW,
  type FrameWriter,
  MAX_FRAME_BYTES,
  OVERHEAD_BYTES,
  STATE,
  type Stream,
  USER,
} from "./frame.ts";
import { tooLargeForBus } from "./least-payload.ts";
import { OutboundLimit } from "./outbound-limit.ts";
import { framingBytes, OutgoingFrame, type Route } from "./outgoing-frame.ts";
import { cutUp } from "./pieces.ts";
import type { Subjects } from "./subjects.ts";

/** A frame that has this much is sent at once: larger ones save nothing more, and hold up what stands behind them. */
const FRAME_BYTES = 64 * 1024;

/** Destinations whose subjects are kept ready. */
const ROUTES = 4_096;

/**
 * Why something is not sent: no connection, too much that waits, or more than the bus carries in one message, even in pieces or
 * for a node of the first version, which cannot put these together.
 */
type WhyDropped = "away" | "full" | "large" | "largeForOld";

export interface OutboxOptions extends FlowOptions {
  readonly connection: BusConnection;
  readonly subjects: Subjects;
  readonly writer: FrameWriter;
  readonly outboundBytes: number;
  stamp(): Stamp;
  /** Whether the node can put together what is sent in pieces. */
  takesPieces(node: NodeId): boolean;
  /** Where the machines are asked to send what they have written. */
  readonly pump: { feed(input: { readonly kind: "flush" }): void };
  /** Messages of machines were not sent; the logs repair it. */
  onStateDropped(messages: number, why: WhyDropped): void;
  /** Messages of users to a node that is gone, or that were taken when the bus carried more. */
  onUserDropped(messages: number, why: "gone" | "large"): void;
  /** A published message does not go to this node, because too much waits for it. */
  onSkipped(node: NodeId): void;
  /** What processes say of calls, when it is dropped because it is too large by now: somebody waits for what comes of it. */
  onCallDropped(to: NodeId, message: Uint8Array, error: LimitExceededError): void;
}

/**
 * What leaves this node: one frame for each destination and turn of the event loop.
 *
 * A node gets what was sent to it alone and what was sent to all in the order of sending: so a frame is closed, and on its way,
 * before a message for an overlapping destination goes into another one.
 *
 * What the bus has not confirmed is kept. After a drop of the connection the users' messages of that time wait until the others
 * can be expected to listen again too; then they are sent once more, before anything newer, under their old sequence numbers, so
 * that who got them drops the copy: a drop loses none, and doubles none, but for what a server confirmed and had not passed on
 * when it died. State is not kept: the machines repair it, and old state would only confuse.
 */
export class Outbox {
  readonly flow: FlowControl;
  readonly #options: OutboxOptions;
  readonly #limit: OutboundLimit;
  readonly #window: FlushWindow;
  readonly #routes = new Map<NodeId, Route>();
  readonly #scopeRoutes = new Map<string | undefined, Route>();
  /** Frames to single nodes: while one is open, no wide one is. */
  #direct: OutgoingFrame[] = [];
  #wide: OutgoingFrame | undefined;
  /** Not confirmed when the bus went away, or closed since, without the state that was in them. Those sent before come first. */
  #waiting: OutgoingFrame[] = [];
  /** Between a drop of the connection and the moment when the others can be expected to be there again. */
  #holding = false;
  #expectsState = false;
  #openBytes = 0;
  #waitingBytes = 0;
  readonly #withdrawn = new WeakSet<Uint8Array>();
  #sequence = 0;
  #cutMessages = 0;
  #framesSent = 0;
  #bytesSent = 0;

  constructor(options: OutboxOptions) {
    this.#options = options;
    const { clock, connection, outboundBytes, subjects } = options;
    this.#window = new FlushWindow(connection, clock, outboundBytes, () => {
      if (!this.flow.isEmpty) options.onPending();
    });
    this.flow = new FlowControl(options, {
      bus: this.#window,
      isFlowing: () => this.isFlowing && this.#waiting.length === 0,
      transmit: (frame, to) => this.#transmit(to === undefined ? frame : frame.copyFor(this.#routeTo(to))),
      trim: (frame) => frame.dropWithdrawn(this.#withdrawn),
      sendControl: (to, message) => this.#transmitAlone(this.#routeTo(to), FLOW, message),
      probe: (node) => void connection.probe(subjects.node(node)),
    });
    this.#limit = new OutboundLimit(outboundBytes, this, connection);
  }

  /** Bytes that the bus has not confirmed. */
  get queuedBytes(): number {
    return this.#openBytes + this.#waitingBytes + this.flow.bytes + this.#window.bytes;
  }

  get framesSent(): number {
    return this.#framesSent;
  }

  get bytesSent(): number {
    return this.#bytesSent;
  }

  /** Whether frames to single nodes are open: a message to a few nodes had better join them than close them. */
  get hasOpenDirect(): boolean {
    return this.#direct.length > 0;
  }

  /**
   * Makes sure that a message of a user can be taken.
   *
   * @throws LimitExceededError
   */
  checkRoom(stream: Stream, message: Uint8Array, to: NodeId): void {
    const bytes = this.#sizeOf(stream, message);
    if (!this.#limit.fits(bytes, to)) this.#limit.overflow(bytes, [to], false);
  }

  /**
   * Sends a message of a user to several nodes. Slow nodes for which too much waits are skipped, if anybody else gets it.
   *
   * @param scope send it as one broadcast to this scope
   * @param hasLocalReceivers processes of this node get it too
   * @throws LimitExceededError, and then nobody gets it
   */
  publish(
    nodes: readonly NodeId[],
    scope: string | undefined,
    stream: Stream,
    message: Uint8Array,
    hasLocalReceivers: boolean,
  ): void {
    const bytes = this.#sizeOf(stream, message) * (scope === undefined ? nodes.length : 1);
    const skipped = this.#limit.fits(bytes, nodes)
      ? undefined
      : this.#limit.overflow(bytes, nodes, hasLocalReceivers);
    if (scope !== undefined) this.#sendWide(this.#routeToScope(scope), stream, message, skipped);
    if (scope !== undefined && skipped === undefined) return;
    for (const node of nodes) {
      if (skipped?.includes(node) === true) this.#options.onSkipped(node);
      else if (scope === undefined) this.sendTo(node, stream, message);
    }
  }

  /** @throws LimitExceededError when a call to this node would only wait until it times out */
  checkCallable(node: NodeId): void {
    this.#limit.checkCallable(node);
  }

  /** The machines have written something, and send it when they are asked: at the next `flush`, and before a user's message. */
  expectState(): void {
    this.#expectsState = true;
    this.#options.onPending();
  }

  sendTo(node: NodeId, stream: Stream, message: Uint8Array): void {
    if (stream !== STATE) this.#catchUp();
    else if (!this.#takesState(this.#limit.fitsEssential(0, node))) return;
    if (stream === STATE && !this.#fits(stream, message) && !this.#options.takesPieces(node)) {
      this.#options.onStateDropped(1, "largeForOld");
      return;
    }
    if (this.#wide !== undefined) this.#closeWide();
    const route = this.#routeTo(node);
    if (route.open === undefined) {
      route.open = new OutgoingFrame(route);
      this.#direct.push(route.open);
    }
    this.#put(route.open, stream, message);
  }

  /**
   * Sends a few bytes that say how a call ended. They may go beyond `limits.outboundBytes`, as state may: it is when that is
   * reached that they are needed most.
   *
   * @returns false when there is no room even so, or the bus does not carry as much
   */
  sendBrief(node: NodeId, message: Uint8Array): boolean {
    const bytes = framingBytes(USER) + message.length;
    if (bytes > this.#room || !this.#limit.fitsEssential(bytes, node)) return false;
    this.sendTo(node, USER, message);
    return true;
  }

  /** A message that is not to leave any more, should it still wait for the bus. */
  withdraw(message: Uint8Array): void {
    this.#withdrawn.add(message);
  }

  /** To all who have the scope open; without one, to the whole cluster. */
  broadcast(scope: string | undefined, stream: Stream, message: Uint8Array): void {
    const skipped = stream === STATE ? this.#limit.skippedByState() : undefined;
    if (stream === STATE && !this.#takesState(skipped !== "all")) return;
    if (skipped === "all") return;
    if (skipped !== undefined) this.#options.onStateDropped(skipped.length, "full");
    this.#sendWide(this.#routeToScope(scope), stream, message, skipped);
  }

  /** A small message that shows or asks whether a node lives. It passes all queued frames. Without `to`, it goes to all nodes. */
  sendUrgent(to: NodeId | undefined, message: Uint8Array): void {
    if (!this.flow.isEmpty || !this.#limit.fitsEssential(0, to))
      this.#transmitAlone(
        to === undefined ? this.#routeToScope(undefined) : this.#routeTo(to),
        STATE,
        message,
      );
    else if (to === undefined) this.broadcast(undefined, STATE, message);
    else this.sendTo(to, STATE, message);
  }

  /** To whoever runs under this node name. */
  sendToNodeName(name: string, stream: Stream, message: Uint8Array): void {
    const subject = this.#options.subjects.name(name);
    const route = { subject, node: undefined, isBroadcast: false, scope: undefined, open: undefined };
    if (this.#takesState(true)) this.#sendWide(route, stream, message, undefined);
  }

  /** Sends the open frames, and those that have waited for room. */
  flush(): void {
    if (this.#expectsState) this.#fetchState();
    this.#closeDirect();
    this.#closeWide();
    this.flow.drain();
    if (this.#routes.size > ROUTES) this.#routes.clear();
  }

  /** The connection is gone: what was on its way may be lost. */
  suspend(): void {
    const unconfirmed = this.#window.takeUnconfirmed();
    for (const frame of unconfirmed) {
      frame.dropState();
      this.#waitingBytes += frame.bytes;
    }
    this.#waiting = [...unconfirmed, ...this.#waiting];
    this.#holding = true;
    const dropped = this.flow.suspend();
    if (dropped > 0) this.#options.onStateDropped(dropped, "away");
  }

  /** Whoever is there can hear: what waited goes before anything newer. */
  release(): void {
    this.#holding = false;
    const waiting = this.#waiting;
    this.#waiting = [];
    this.#waitingBytes = 0;
    for (const frame of waiting) {
      frame.dropWithdrawn(this.#withdrawn);
      if (frame.userMessages > 0) this.#send(frame);
    }
    this.flow.drain();
  }

  /** A node is down: what waits for it has nobody to go to. */
  forget(node: NodeId): void {
    this.#waiting = this.#waiting.filter((frame) => {
      if (frame.route.node !== node) return true;
      this.#waitingBytes -= frame.bytes;
      this.#options.onUserDropped(frame.userMessages, "gone");
      return false;
    });
    const queued = this.flow.forget(node);
    if (queued > 0) this.#options.onUserDropped(queued, "gone");
    if (this.#routes.get(node)?.open === undefined) this.#routes.delete(node);
  }

  /** Nothing is held back. */
  get isFlowing(): boolean {
    return this.#options.connection.connected && !this.#holding;
  }

  /** Resolves when the bus has taken everything sent before; rejects when that cannot be now, or the bus goes away meanwhile. */
  async confirm(): Promise<void> {
    this.flush();
    if (!this.isFlowing) throw new Error("The bus is not connected, or has only just reconnected.");
    const { epoch } = this.#options.connection;
    const isSent = this.flow.isEmpty || (await this.flow.untilSent());
    if (!isSent || epoch !== this.#options.connection.epoch)
      throw new Error("The connection to the bus was lost.");
    await this.#window.confirm();
  }

  close(): void {
    this.flow.close();
    this.#window.close();
    this.#waiting = [];
    this.#waitingBytes = 0;
  }

  #sendWide(route: Route, stream: Stream, message: Uint8Array, skipped: readonly NodeId[] | undefined): void {
    if (stream !== STATE) this.#catchUp();
    if (this.#direct.length > 0) this.#closeDirect();
    if (this.#wide !== undefined && (this.#wide.route !== route || this.#wide.skipped !== skipped))
      this.#closeWide();
    if (this.#wide === undefined) {
      this.#wide = new OutgoingFrame(route);
      this.#wide.skipped = skipped;
      route.open = this.#wide;
    }
    this.#put(this.#wide, stream, message);
  }

  /** For the segments of one frame, on the connection as it is now. */
  get #room(): number {
    return Math.min(this.#options.connection.maxPayload, MAX_FRAME_BYTES) - OVERHEAD_BYTES;
  }

  #tooLarge(bytes: number): LimitExceededError {
    return tooLargeForBus("The message", bytes, this.#room);
  }

  /** @throws LimitExceededError when no frame can hold it */
  #sizeOf(stream: Stream, message: Uint8Array): number {
    const bytes = framingBytes(stream) + message.length;
    if (bytes > this.#room) throw this.#tooLarge(bytes);
    return bytes;
  }

  #fits(stream: Stream, message: Uint8Array): boolean {
    return framingBytes(stream) + message.length <= this.#room;
  }

  #put(open: OutgoingFrame, stream: Stream, message: Uint8Array): void {
    if (this.#fits(stream, message)) {
      this.#append(open, stream, message);
      return;
    }
    let frame = open;
    for (const piece of this.#cut(open.route, stream, message)) frame = this.#append(frame, stream, piece);
  }

  /** What is too large for a frame, in pieces: state can be put together again. A message of a user was taken when there was room. */
  #cut({ node }: Route, stream: Stream, message: Uint8Array): readonly Uint8Array[] {
    if (stream !== STATE) {
      this.#options.onUserDropped(1, "large");
      if (stream === USER && node !== undefined)
        this.#options.onCallDropped(node, message, this.#tooLarge(framingBytes(USER) + message.length));
      return [];
    }
    this.#cutMessages += 1;
    const room = Math.min(FRAME_BYTES, this.#room) - framingBytes(stream);
    const pieces = cutUp(message, this.#cutMessages, room);
    if (pieces.length === 0) this.#options.onStateDropped(1, "large");
    return pieces;
  }

  /** @returns the frame that it is in */
  #append(open: OutgoingFrame, stream: Stream, message: Uint8Array): OutgoingFrame {
    const most = Math.min(FRAME_BYTES, this.#room);
    const isFull = open.bytes > 0 && open.bytes + framingBytes(stream) + message.length > most;
    const frame = isFull ? this.#renew(open) : open;
    if (this.#openBytes === 0) this.#options.onPending();
    this.#openBytes += frame.append(stream, message);
    return frame;
  }

  /** Sends a full frame, and puts an empty one in its place. */
  #renew(full: OutgoingFrame): OutgoingFrame {
    const fresh = new OutgoingFrame(full.route);
    fresh.skipped = full.skipped;
    full.route.open = fresh;
    if (this.#wide === full) this.#wide = fresh;
    else this.#direct[this.#direct.indexOf(full)] = fresh;
    this.#openBytes -= full.bytes;
    this.#send(full);
    return fresh;
  }

  #closeDirect(): void {
    const frames = this.#direct;
    this.#direct = [];
    for (const frame of frames) this.#close(frame);
  }

  #closeWide(): void {
    const frame = this.#wide;
    this.#wide = undefined;
    if (frame !== undefined) this.#close(frame);
  }

  #close(frame: OutgoingFrame): void {
    frame.route.open = undefined;
    this.#openBytes -= frame.bytes;
    this.#send(frame);
  }

  #send(frame: OutgoingFrame): void {
    // What was to go into it is too large.
    if (frame.bytes === 0) return;
    if (!this.#options.connection.connected) {
      this.#park(frame);
    } else if (this.#holding || this.#waiting.length > 0) {
      // Machines have to find each other again before anybody else can.
      if (frame.stateMessages > 0) this.#transmit(frame.takeState());
      this.#park(frame);
    } else if (frame.sequence > 0) {
      // It was under way when the connection dropped, so it is older than all queued frames.
      this.#transmit(frame);
    } else {
      this.flow.send(frame);
    }
  }

  #transmitAlone(route: Route, stream: Stream, message: Uint8Array): void {
    const frame = new OutgoingFrame(route);
    frame.append(stream, message);
    this.#transmit(frame);
  }

  #transmit(frame: OutgoingFrame): void {
    const { connection, writer } = this.#options;
    if (frame.bytes === 0) return;
    if (frame.bytes > this.#room) {
      // It was put together when the bus carried more.
      const cut = (stream: Stream, message: Uint8Array) => this.#cut(frame.route, stream, message);
      for (const part of frame.within(this.#room, cut)) this.#transmit(part);
      return;
    }
    if (frame.sequence === 0) {
      this.#framesSent += 1;
      this.#sequence += Math.max(1, frame.userMessages);
      frame.sequence = this.#sequence;
    }
    const envelope = { epoch: connection.epoch, sequence: frame.sequence, stamp: this.#options.stamp() };
    const data = writer.write(frame.route.subject, envelope, frame.segments);
    if (connection.publish(frame.route.subject, data)) {
      this.#bytesSent += data.length;
      this.#window.sent(frame, data.length);
    } else {
      this.#park(frame);
    }
  }

  #park(frame: OutgoingFrame): void {
    if (frame.stateMessages > 0) this.#options.onStateDropped(frame.stateMessages, "away");
    frame.dropState();
    if (frame.userMessages === 0) return;
    this.#waiting.push(frame);
    this.#waitingBytes += frame.bytes;
  }

  /** Whoever gets a message finds in its tables what its sender wrote before. */
  #catchUp(): void {
    if (this.#expectsState) this.#fetchState();
  }

  #fetchState(): void {
    this.#expectsState = false;
    this.#options.pump.feed({ kind: "flush" });
  }

  #takesState(hasRoom: boolean): boolean {
    const { connected } = this.#options.connection;
    if (connected && hasRoom) return true;
    this.#options.onStateDropped(1, connected ? "full" : "away");
    return false;
  }

  #routeTo(node: NodeId): Route {
    const known = this.#routes.get(node);
    if (known !== undefined) return known;
    const subject = this.#options.subjects.node(node);
    const route = { subject, node, isBroadcast: false, scope: undefined, open: undefined };
    this.#routes.set(node, route);
    return route;
  }

  #routeToScope(scope: string | undefined): Route {
    const known = this.#scopeRoutes.get(scope);
    if (known !== undefined) return known;
    const { subjects } = this.#options;
    const subject = scope === undefined ? subjects.all : subjects.scope(scope);
    const route = { subject, node: undefined, isBroadcast: true, scope, open: undefined };
    this.#scopeRoutes.set(scope, route);
    return route;
  }
}
