import type { Argument } from "../../clients/redis/connection.ts";
import { type ConnectionSettings, outcome, RedisConnection } from "../../clients/redis/connection.ts";
import type { Cancel } from "../../kernel/clock.ts";
import { messageOf } from "../../kernel/errors.ts";
import { type LinkHandlers, type LinkNeeds, Redial } from "../link.ts";
import type { LeaseReply, LeaseRequest } from "../requests.ts";
import { greet, look, refusedFor } from "./greeting.ts";
import { SCRIPT, SCRIPT_SHA } from "./script/script.ts";
import { argumentsOf, decodeReply } from "./wire.ts";

/** Between two dials, in milliseconds: drawn from up to the first, doubled up to the last. For ever. */
const REDIAL_MS = { first: 100, last: 3_000 } as const;

/** Between two looks whether a server is still fit, in milliseconds: its memory fills up, and its settings can be changed. */
const LOOK_EVERY_MS = 60_000;

/** What the script is given with every request, and the rest that a link needs to know of the store. */
interface LinkSettings extends ConnectionSettings {
  /** Of the state of this store on the server. */
  readonly stateKey: string;
  readonly ttlMs: number;
  /** Rounded up. */
  readonly guardMs: number;
  /** Servers, settings and place of this one among them: in full, and as what is sent along each time. */
  readonly configuration: string;
  readonly digest: string;
  /** A text that nobody else will ever use. */
  readonly nonce: string;
}

interface RedisLinkHandlers extends LinkHandlers {
  /** @returns the server that is the same process, if any; else it is remembered as this one */
  sameAs(process: string): string | undefined;
}

interface Open {
  readonly connection: RedisConnection;
  /** Sent, and not answered. */
  inFlight: number;
  /** The server has lost the script, and was sent it anew. */
  isLoading: boolean;
}

interface Sent {
  readonly id: number;
  readonly request: LeaseRequest;
  readonly args: readonly Argument[];
}

/** One server: a connection, and another one when it ends. */
export class RedisLink {
  readonly #needs: LinkNeeds;
  readonly #settings: LinkSettings;
  readonly #handlers: RedisLinkHandlers;
  /** Dialled, and perhaps open. */
  #connection: RedisConnection | undefined;
  #open: Open | undefined;
  readonly #redial: Redial;
  #requests = 0;
  /** The same trouble at each dial is told once. */
  #lastWarning = "";
  /** What a server that is used was warned of when it was looked at last: told once, for as long as it stays so. */
  #knownWarnings: readonly string[] = [];
  #cancelLook: Cancel = () => undefined;
  #isClosed = false;

  constructor(settings: LinkSettings, needs: LinkNeeds, handlers: RedisLinkHandlers) {
    this.#settings = settings;
    this.#needs = needs;
    this.#redial = new Redial(needs, REDIAL_MS);
    this.#handlers = handlers;
    this.#dial();
  }

  send(id: number, request: LeaseRequest): void {
    const open = this.#open;
    if (open === undefined) return;
    const { configuration, digest, guardMs, nonce, stateKey, ttlMs } = this.#settings;
    this.#requests += 1;
    const given = argumentsOf(request, configuration);
    const args = [1, stateKey, request.kind, digest, ttlMs, guardMs, `${nonce}.${this.#requests}`, ...given];
    this.#carryOut(open, { id, request, args }, "EVALSHA", SCRIPT_SHA);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#open = undefined;
    this.#redial.stop();
    this.#cancelLook();
    await this.#connection?.close();
  }

  #dial(): void {
    const connection = new RedisConnection(
      this.#settings,
      () => void this.#greet(connection),
      (reason) => this.#ended(reason),
    );
    this.#connection = connection;
  }

  async #greet(connection: RedisConnection): Promise<void> {
    const greeting = await greet(connection, this.#settings.address, this.#needs.clientName);
    if (this.#isClosed || this.#connection !== connection) return;
    if (greeting.kind === "ready") {
      const same = this.#handlers.sameAs(greeting.process);
      if (same === undefined) {
        this.#lastWarning = "";
        this.#warnOfChanges(greeting.warnings);
        this.#lookLater(connection);
        this.#redial.succeeded();
        this.#open = { connection, inFlight: 0, isLoading: false };
        this.#handlers.onConnected();
        return;
      }
      this.#warn(
        `This is the same server as ${same}, so both fail together. Use a separate server for each address.`,
      );
    } else {
      this.#warn(greeting.message);
    }
    void connection.close();
  }

  #lookLater(connection: RedisConnection): void {
    this.#cancelLook = this.#needs.clock.after(LOOK_EVERY_MS, () => void this.#lookAgain(connection));
  }

  async #lookAgain(connection: RedisConnection): Promise<void> {
    const seen = await look(connection);
    if (this.#isClosed || this.#connection !== connection) return;
    if (seen.kind === "ready") {
      // What went wrong with a request is told again if it still does.
      this.#lastWarning = "";
      this.#warnOfChanges(seen.warnings);
      this.#lookLater(connection);
    } else {
      this.#warn(seen.message);
      void connection.close();
    }
  }

  #ended(reason: string): void {
    this.#cancelLook();
    this.#connection = undefined;
    const wasOpen = this.#open !== undefined;
    this.#open = undefined;
    if (this.#isClosed) return;
    this.#redial.later(() => this.#dial());
    if (wasOpen) this.#handlers.onDisconnected();
    else if (this.#lastWarning === "") this.#warn(`Cannot connect, and will keep trying: ${reason}`);
  }

  #carryOut(open: Open, sent: Sent, command: string, script: string): void {
    const { args, id, request } = sent;
    open.inFlight += 1;
    void outcome(open.connection.command(command, script, ...args)).then(({ answer, error, isAnswer }) => {
      open.inFlight -= 1;
      // The connection has ended, or is about to: what comes of the request is not known, and not told.
      if (this.#open !== open || isAnswer === false) return;
      if (error?.startsWith("NOSCRIPT") === true) this.#bringScript(open, sent);
      else if (error !== undefined) this.#fail(open, id, error);
      else this.#handlers.onReply(id, decoded(answer, request));
    });
  }

  /**
   * Somebody has deleted the script (`SCRIPT FLUSH`), so this request was not carried out, and may be sent again. But requests are
   * carried out in the order in which they were sent, and others may be on their way already that find the script there, because
   * somebody else has brought it: then this one is given up.
   */
  #bringScript(open: Open, sent: Sent): void {
    if (open.inFlight === 0) {
      this.#carryOut(open, sent, "EVAL", SCRIPT);
      return;
    }
    if (!open.isLoading) {
      open.isLoading = true;
      void outcome(open.connection.command("SCRIPT", "LOAD", SCRIPT)).then(() => {
        open.isLoading = false;
      });
    }
    this.#handlers.onReply(sent.id, {
      kind: "failed",
      message: "the server had lost the lease script, which was loaded again",
    });
  }

  #fail(open: Open, id: number, error: string): void {
    // "script: …, on @user_script:62." says nothing to users.
    const message = error.replace(/ script: \w{40}, on @.*$/, "");
    this.#warn(
      message.startsWith("MISCONF")
        ? refusedFor(message).message
        : `The server answered with an error: ${message}`,
    );
    this.#handlers.onReply(id, { kind: "failed", message });
    // It has become a replica: the next greeting says so.
    if (error.includes("READONLY")) void open.connection.close();
  }

  #warnOfChanges(warnings: readonly string[]): void {
    for (const warning of warnings) if (!this.#knownWarnings.includes(warning)) this.#tell(warning);
    this.#knownWarnings = warnings;
  }

  #warn(message: string): void {
    if (message === this.#lastWarning) return;
    this.#lastWarning = message;
    this.#tell(message);
  }

  #tell(message: string): void {
    this.#handlers.onWarning(`Redis ${this.#settings.address.text}: ${message}`);
  }
}

function decoded(answer: unknown, request: LeaseRequest): LeaseReply {
  try {
    return decodeReply(answer, request);
  } catch (error) {
    return { kind: "failed", message: messageOf(error) };
  }
}
