import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { hashText } from "../../kernel/hash.ts";
import { encode } from "./codec.ts";
import { now, REQUEST_MS } from "./mesh.ts";

/** Hashes of what may identify a client's user: its `auth`, and the headers and query of its connection. */
export type Login = { readonly auth: number; readonly request: number };

interface Client {
  readonly request?: { readonly headers?: Record<string, unknown>; readonly _query?: object };
  close(): void;
}

type Socket = { readonly id: string; readonly client: Client };
type Middleware = (socket: Socket, next: unknown) => void;

interface Namespace {
  readonly name: string;
  readonly _fns: readonly Middleware[];
  _add(client: Client, auth: object, connected: (socket: Socket) => void): unknown;
  run(socket: Socket, done: (error?: unknown) => void): void;
}

/** Follows CONNECT packets until they are answered. Socket.IO tells an adapter neither their credentials nor their connection. */
export class ConnectAttempts {
  /** That of the latest packet, for which Socket.IO calls `restoreSession` synchronously. */
  login: Login | undefined;
  /** By socket, since the namespaces of one connection each have their own `auth`. */
  readonly logins = new WeakMap<object, Login | undefined>();
  /** Each connection's unanswered attempts to recover, by namespace. */
  readonly #pending = new WeakMap<Client, Map<string, { readonly hash: number; readonly untilMs: number }>>();

  /** @param around wraps each middleware separately, since the previous one may have lost the async context */
  watch(nsp: Namespace, around: (sid: string, run: () => void) => void): void {
    const { _add: add, name, run } = nsp;
    const answered = (client: Client): unknown => this.#pending.get(client)?.delete(name);
    nsp._add = (client, auth, connected) => {
      if (!this.#admit(client, name, auth)) return undefined;
      const { login } = this;
      return add.call(nsp, client, auth, (socket) => {
        this.logins.set(socket, login);
        answered(client);
        connected(socket);
      });
    };
    const wrap =
      (middleware: Middleware): Middleware =>
      (socket, next) =>
        around(socket.id, () => middleware(socket, next));
    nsp.run = function (socket, done) {
      run.call(Object.create(this, { _fns: { value: this._fns.map(wrap) } }), socket, (error) => {
        if (error) answered(socket.client);
        done(error);
      });
    };
  }

  /**
   * `socket.connect()` during a reconnection sends a second packet, whose offset does not show what the first will replay. If it only
   * repeats the first, one answer does for both. Otherwise the client must reconnect, as Socket.IO demands once it has answered.
   */
  #admit(client: Client, namespace: string, auth: object): boolean {
    const { pid, offset, ...credentials } = Object(auth);
    const { EIO, sid, t, transport, ...query } = Object(client.request?._query);
    const { authorization, cookie } = client.request?.headers ?? {};
    const login: Login = { auth: hashOf(credentials), request: hashOf({ authorization, cookie, query }) };
    const first = this.#pending.get(client)?.get(namespace);
    if (first !== undefined) {
      if (first.hash !== login.auth || now() > first.untilMs) client.close();
      return false;
    }
    const attempt = { hash: login.auth, untilMs: now() + REQUEST_MS };
    if (pid !== undefined) getOrCreate(this.#pending, client, () => new Map()).set(namespace, attempt);
    this.login = login;
    return true;
  }
}

/** A client can send what cannot be encoded, such as deeply nested arrays. */
function hashOf(fields: object): number {
  try {
    return hashText(encode(["", fields]));
  } catch {
    return 0;
  }
}
