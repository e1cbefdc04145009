import { hashText } from "../../kernel/hash.ts";
import { encode } from "./codec.ts";

/** Hashes of what may identify a client's user: its `auth`, and the headers and query of its connection. */
export type Login = readonly [auth: number, request: number];

interface Client {
  readonly request?: { readonly headers?: Record<string, unknown>; readonly _query?: object };
}

/** Calls the listener at each CONNECT packet, just before Socket.IO calls `restoreSession`, which gets no credentials. */
export function watchLogins(nsp: object, listener: (client: object, login: Login) => void): void {
  const { _createSocket: create } = nsp as { _createSocket(client: Client, auth: object): unknown };
  const _createSocket = (client: Client, auth: object): unknown => {
    const { pid, offset, ...credentials } = Object(auth);
    const { EIO, sid, t, transport, ...query } = Object(client.request?._query);
    const { authorization, cookie } = client.request?.headers ?? {};
    listener(client, [hashOf(credentials), hashOf({ authorization, cookie, query })]);
    return create.call(nsp, client, auth);
  };
  Object.assign(nsp, { _createSocket });
}

/** A client can send what cannot be encoded, such as deeply nested arrays. */
function hashOf(fields: object): number {
  try {
    return hashText(encode(["", fields]));
  } catch {
    return 0;
  }
}
