import { type LeaseReply, ownerOf } from "../requests.ts";
import type { QuorumCore } from "./core.ts";

/** What one server's replies have said about the server itself. */
export class ServerStatus {
  /** The error message, if the last reply on this connection was a failure. */
  failure: string | undefined;
  /** True if the server is in a guard period. Its earlier promises still count, but it makes no new ones. */
  isGuarded = false;
  /** The monotonic time at which the server's guard period ends. Stays set until a session is kept outside a guard period. */
  guardedUntilMs: number | undefined;
  /** False from a reconnect or a guard period until a renewal after it, because the server may have lost the session. */
  isSessionConfirmed = false;
  readonly #core: QuorumCore;
  readonly #server: number;
  #hasWarnedOfSettings = false;

  constructor(core: QuorumCore, server: number) {
    this.#core = core;
    this.#server = server;
  }

  connected(): void {
    this.failure = undefined;
    this.isSessionConfirmed = false;
  }

  replied(reply: LeaseReply): void {
    this.failure = failureIn(reply);
    this.isGuarded = isGuardedAfter(reply, this.isGuarded);
    if (this.isGuarded) this.isSessionConfirmed = false;
    if (reply.kind === "misconfigured") this.#onMisconfigured(reply);
  }

  /** @param waitMs the rest of the guard period, if the server is in one */
  keptSession(waitMs: number | undefined): void {
    this.isSessionConfirmed = waitMs === undefined;
    if (waitMs === undefined) this.guardedUntilMs = undefined;
    else this.setGuardedFor(waitMs);
  }

  /** Records that the server's guard period lasts another `waitMs`. */
  setGuardedFor(waitMs: number): void {
    const { monotonicMs } = this.#core.now;
    // After the wait, the server may lack a token floor indefinitely. Keep the original end time.
    if (waitMs > 0) this.guardedUntilMs = monotonicMs + waitMs;
    else this.guardedUntilMs ??= monotonicMs;
  }

  #onMisconfigured(reply: Misconfigured): void {
    // Nodes with other settings were first to use a new server. The end of its guard period will not help this node.
    this.guardedUntilMs = undefined;
    if (this.#hasWarnedOfSettings) return;
    this.#hasWarnedOfSettings = true;
    const { remedy = `Give all nodes the same settings. Theirs are ${reply.theirs}` } = reply;
    const message = `Other nodes${exampleIn(reply)} ${verbFor(reply)} this lease server with different settings. ${remedy}`;
    this.#core.emit({ kind: "warning", server: this.#server, message });
  }
}

function isGuardedAfter(reply: LeaseReply, wasGuarded: boolean): boolean {
  // A server executes these both during and outside a guard period.
  if (reply.kind === "released" || reply.kind === "closed") return wasGuarded;
  return reply.kind === "guarded" || (reply.kind === "kept" && reply.waitMs !== undefined);
}

type Misconfigured = Extract<LeaseReply, { kind: "misconfigured" }>;

function exampleIn({ session }: Misconfigured): string {
  return session === undefined ? "" : `, such as ${ownerOf(session)},`;
}

/** Settings that need a remedy outlast their nodes, so those may have gone. */
function verbFor({ remedy }: Misconfigured): string {
  return remedy === undefined ? "use" : "have used";
}

function failureIn(reply: LeaseReply): string | undefined {
  if (reply.kind === "misconfigured") {
    const reason = `other nodes${exampleIn(reply)} ${verbFor(reply)} this server with different settings`;
    return reply.remedy === undefined ? reason : `${reason}. ${reply.remedy}`;
  }
  return reply.kind === "failed" ? reply.message : undefined;
}
