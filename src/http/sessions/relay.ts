import type { IncomingMessage } from "node:http";
import { z } from "zod";
import type { Clock } from "../../kernel/clock.ts";
import { LimitExceededError, NodeDownError, NoSuchProcessError } from "../../kernel/errors.ts";
import { nodeOfPid, type Pid } from "../../kernel/ids.ts";
import type { Random } from "../../kernel/random.ts";
import type { ClusterNode } from "../../node/types.ts";
import type { HandlerContext, Process } from "../../runtime/types.ts";
import type { ServiceLimits } from "../limits.ts";
import { ServiceError } from "../problem.ts";
import { secretId } from "../secrets.ts";
import { Line, type LineMessage } from "./line.ts";

interface RelayOptions {
  readonly node: ClusterNode;
  readonly clock: Clock;
  readonly random: Random;
  readonly limits: ServiceLimits;
}

/** How long the other end may take to take something, in milliseconds, if readers may not be slower (`stallMs`). */
const PATIENCE_MS = 10_000;
/** What one line has under way at most: data, a look, its end. */
const MESSAGES_PER_LINE = 4;

const line = z.string().max(64);
const lineMessage: z.ZodType<LineMessage> = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("open"), line, client: z.string().max(64) }),
  // JSON cannot say bytes: no client of the service can speak on a line.
  z.object({ kind: z.literal("data"), line, bytes: z.instanceof(Uint8Array) }),
  z.object({ kind: z.literal("end"), line }),
  z.object({ kind: z.literal("close"), line }),
]);

/** The connections of this service with others of the cluster, by which they hand requests on to whoever has the session. */
export class Relay {
  readonly #options: RelayOptions;
  /** Where others, and the service itself, find it. It outlives this: an answer may be on its way. */
  readonly process: Process;
  readonly #lines = new Map<string, Line>();
  /** Those by which clients of this server ask others, and whether they only wait, and can do so elsewhere. */
  readonly #handedOn = new Map<Line, boolean>();
  #onLine: (line: Line) => void = () => {};
  #onEmpty: () => void = () => {};

  constructor(options: RelayOptions) {
    this.#options = options;
    // There may be so many lines to other servers, and as many from them.
    const most = 2 * options.limits.connections * MESSAGES_PER_LINE;
    this.process = options.node.spawn((message, context) => this.#take(message, context), {
      concurrency: Math.min(most, 1_000_000),
      mailbox: Math.min(most, 10_000_000),
    });
  }

  /** Whoever serves the connections that others open. */
  serve(onLine: (line: Line) => void): void {
    this.#onLine = onLine;
  }

  /**
   * @param isWaiting whether it can be ended when this server leaves, because its client comes back
   * @throws LimitExceededError
   */
  open(to: Pid, client: string, isWaiting: boolean): Line {
    const { limits, random } = this.#options;
    // A client may send many requests over one connection before it is answered.
    if (this.#handedOn.size >= limits.connections)
      throw new LimitExceededError(
        "connections",
        limits.connections,
        "Too many requests are being forwarded to other servers",
      );
    const opened = this.#add(secretId(random), client, to);
    this.#handedOn.set(opened, isWaiting);
    opened.once("close", () => this.#handedOn.delete(opened));
    return opened.open();
  }

  /** Resolves when no line is left. */
  async close(): Promise<void> {
    for (const [line, isWaiting] of [...this.#handedOn])
      if (isWaiting)
        line.destroy(new ServiceError("DRAINING", "The node is shutting down. Use another server."));
    if (this.#lines.size > 0)
      await new Promise<void>((resolve) => {
        this.#onEmpty = resolve;
      });
  }

  terminate(): void {
    for (const line of [...this.#lines.values()]) line.destroy();
  }

  #take(said: unknown, { from }: HandlerContext): unknown {
    if (typeof said === "string") return "here";
    const message = lineMessage.parse(said);
    if (message.kind === "open" && from !== undefined) {
      const { connections } = this.#options.limits;
      if (this.#lines.size - this.#handedOn.size >= connections) return connections;
      this.#onLine(this.#add(message.line, message.client, from));
      return undefined;
    }
    const known = this.#lines.get(message.line);
    if (known === undefined && message.kind !== "close") throw new Error("The connection was closed.");
    return known?.hear(message);
  }

  #add(id: string, client: string, peer: Pid): Line {
    const { clock, limits, node } = this.#options;
    const timeoutMs = Math.max(PATIENCE_MS, limits.stallMs);
    const line = new Line({
      id,
      client,
      clock,
      tell: (message) => node.call(peer, message, { from: this.process, timeoutMs }),
      onClose: () => {
        this.#lines.delete(id);
        if (this.#lines.size === 0) this.#onEmpty();
      },
    });
    this.#lines.set(id, line);
    return line;
  }
}

/** Whether another server has let it in, and handed it on. */
export function isHandedOn({ socket }: IncomingMessage): boolean {
  return (socket as unknown) instanceof Line;
}

/** What Node.js calls it, for requests and for streams. */
const CUT_OFF: ReadonlySet<unknown> = new Set(["ECONNRESET", "ERR_STREAM_PREMATURE_CLOSE"]);

/** What the client is told when a session's server cannot be asked, or was gone before it had answered. */
export function explainSilence(error: unknown, home: Pid): unknown {
  const isCutOff = error instanceof Error && "code" in error && CUT_OFF.has(error.code);
  if (!(isCutOff || error instanceof NodeDownError || error instanceof NoSuchProcessError)) return error;
  const node = nodeOfPid(home);
  return new ServiceError(
    "NO_SUCH_SESSION",
    `The server of the session is gone: ${node}. Open a new session.`,
  );
}
