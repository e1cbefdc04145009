import { hasMethod, looseFields } from "../../kernel/validation/unknown-fields.ts";

/**
 * The subset of a NATS connection that Rollcall uses. Package `nats` (version 2) and `@nats-io/transport-node` (version 3) both
 * provide it, so users can pass a connection of either without installing the other.
 */
export interface NatsClient {
  /** The server's INFO for the current connection. Undefined while disconnected, and a new object after each reconnect. */
  readonly info?: NatsServerInfo | undefined;
  /** Queues a message for the server. `reply` is the subject on which receivers may answer. */
  publish(subject: string, data?: Uint8Array, options?: { reply?: string }): void;
  /** Passes each message of the subject, or an error of the subscription, to `callback`. */
  subscribe(subject: string, options: { callback: NatsCallback; tag?: object }): NatsSubscription;
  /** Resolves when the server has received everything sent so far. */
  flush(): Promise<void>;
  /** Yields the connection's events, such as disconnects, reconnects and server errors. */
  status(): AsyncIterable<unknown>;
  /** Resolves when the connection has closed permanently, with the error that closed it, if any. */
  closed(): Promise<unknown>;
  /** Closes the connection permanently. Rollcall never calls this on a connection that you pass. */
  close(): Promise<void>;
  /** True if the connection has closed permanently. False while it reconnects. */
  isClosed(): boolean;
}

export interface NatsServerInfo {
  readonly server_id: string;
  readonly server_name: string;
  /** The name of the server's NATS cluster. */
  readonly cluster?: string | undefined;
  readonly client_id: number;
  readonly max_payload: number;
  readonly headers?: boolean | undefined;
  readonly tls_required?: boolean | undefined;
  readonly tls_available?: boolean | undefined;
  /** The challenge that a client signs to log in with an NKey. */
  readonly nonce?: string | undefined;
}

export interface NatsSubscription {
  unsubscribe(): void;
  isClosed(): boolean;
}

export interface NatsMessage {
  readonly subject: string;
  readonly data: Uint8Array;
  readonly headers?: { readonly code: number } | undefined;
}

/** Only the built-in client passes on the `tag` of a subscription. */
export type NatsCallback = (error: Error | null, message: NatsMessage, tag?: object) => void;

/** A status event of a client's connection. */
export type NatsEvent =
  | { readonly kind: "dropped" }
  | { readonly kind: "dialing" }
  | { readonly kind: "reconnected" }
  /** The server is in lame duck mode. `isMoving` is false if the client cannot move to another server, or has failed to. */
  | { readonly kind: "stopping"; readonly isMoving: boolean }
  /** The client has changed to another server without losing a message. */
  | { readonly kind: "moved"; readonly isComplete: boolean }
  /** The server reported an error. `words` is its message. */
  | { readonly kind: "refused"; readonly words: string }
  /** A problem on the client's side. `words` describes it. */
  | { readonly kind: "troubled"; readonly words: string };

/** Forwards the `status()` events of a user's client to a callback. Returns a function that stops forwarding. */
export function followStatuses(client: NatsClient, onEvent: (event: NatsEvent) => void): () => void {
  const statuses = client.status();
  let isStopped = false;
  void (async () => {
    for await (const status of statuses) {
      if (isStopped) return;
      const event = readStatus(status, client);
      if (event !== undefined) onEvent(event);
    }
  })();
  return () => {
    isStopped = true;
    // `return()` would wait for the next event, so use the underlying queue's `stop()`.
    if (hasMethod(statuses, "stop")) statuses.stop();
  };
}

function readStatus(status: unknown, client: NatsClient): NatsEvent | undefined {
  switch (looseFields<"type">(status).type) {
    case "disconnect":
    case "forceReconnect":
    case "client initiated reconnect":
    case "staleConnection":
      return { kind: "dropped" };
    case "reconnecting":
      return { kind: "dialing" };
    case "reconnect":
      return { kind: "reconnected" };
    case "ldm":
      return { kind: "stopping", isMoving: false };
    case "error":
      return { kind: "refused", words: readErrorText(status, client) };
    default:
      return undefined;
  }
}

/**
 * Extracts the server's error message. Client version 3 gives an Error. Version 2 gives only a code, except for permission
 * errors.
 */
function readErrorText(status: unknown, client: NatsClient): string {
  const { error, permissionContext, data } = looseFields<"error" | "permissionContext" | "data">(status);
  if (error instanceof Error) return error.message;
  const { operation, subject } = looseFields<"operation" | "subject">(permissionContext);
  if (typeof operation === "string") {
    const verb = `${operation.slice(0, 1).toUpperCase()}${operation.slice(1)}`;
    return `Permissions Violation for ${verb} to "${String(subject)}"`;
  }
  const { protocol } = looseFields<"protocol">(client);
  const { message } = looseFields<"message">(looseFields<"lastError">(protocol).lastError);
  return typeof message === "string" ? message.replace(/^'|'$/g, "") : String(data);
}

const PERMISSION = /permissions violation for (publish|subscription) to "(\S+)"/i;

export interface Permission {
  readonly operation: "publish" | "subscription";
  readonly subject: string;
}

/** Parses a permission violation from a server's error message. Returns undefined for other errors. */
export function readPermission(errorText: string): Permission | undefined {
  const [, operation, subject] = PERMISSION.exec(errorText) ?? [];
  if (operation === undefined || subject === undefined) return undefined;
  return { operation: operation.toLowerCase() === "publish" ? "publish" : "subscription", subject };
}

const UNAUTHORIZED_CODES: ReadonlySet<unknown> = new Set([
  "AUTHORIZATION_VIOLATION",
  "AUTHENTICATION_EXPIRED",
  "ACCOUNT_EXPIRED",
  "BAD_AUTHENTICATION",
  "BAD_CREDS",
]);
const UNAUTHORIZED_CLASSES: ReadonlySet<unknown> = new Set([
  "AuthorizationError",
  "UserAuthenticationExpiredError",
]);

/** An `-ERR` from the server, with the server's message. */
export class ServerRefusal extends Error {
  override readonly name = "ServerRefusal";
}

/** The credentials are unavailable, because the authenticator threw. */
export class LoginError extends Error {
  override readonly name = "LoginError";
}

/** True if the server has stopped waiting for the login, and so never checked it. A stall of this process is enough for that. */
export function isLoginTimeout(error: unknown): boolean {
  if (error instanceof ServerRefusal) return /^authentication timeout/i.test(error.message);
  return looseFields<"code">(error).code === "AUTHENTICATION_TIMEOUT";
}

/** True if the error means that the credentials were rejected. Recognises Rollcall's errors and those of both client packages. */
export function isUnauthorized(error: unknown): boolean {
  if (isLoginTimeout(error)) return false;
  if (error instanceof ServerRefusal) return /authori[sz]ation|authentication/i.test(error.message);
  if (error instanceof LoginError) return true;
  const { code, name } = looseFields<"code" | "name">(error);
  return UNAUTHORIZED_CODES.has(code) || UNAUTHORIZED_CLASSES.has(name);
}

/** True if both INFOs belong to the same connection, so that there was no reconnect. A server gives each connection its own id. */
export function isSameConnection(left: NatsServerInfo, right: NatsServerInfo): boolean {
  return left === right || (left.client_id === right.client_id && left.server_id === right.server_id);
}
