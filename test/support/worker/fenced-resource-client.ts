import { connect, type Socket } from "node:net";
import { createInterface } from "node:readline";

/** A time interval in milliseconds, on the monotonic clock that all processes of a machine share. */
export interface Span {
  readonly fromMs: number;
  readonly toMs: number;
}

/** An event that a process reports about a name: a request, its result, or an observation of its lease. */
export type Note =
  | { readonly kind: "asks"; readonly id: number; readonly pid: string; readonly atMs: number }
  | { readonly kind: "granted"; readonly id: number; readonly token: number; readonly atMs: number }
  | { readonly kind: "taken"; readonly id: number; readonly by: string; readonly atMs: number }
  /** The registration failed, but may still have held the name briefly. */
  | { readonly kind: "failed"; readonly id: number; readonly code: string; readonly atMs: number }
  /** The result of a lookup. */
  | ({ readonly kind: "found"; readonly pid: string; readonly token: number } & Span)
  | ({ readonly kind: "free" } & Span)
  /**
   * The process saw that it held the name during this interval: through `isHeld()`, or through a signal that was not
   * aborted in a handler.
   */
  | ({ readonly kind: "held"; readonly by: "isHeld" | "signal"; readonly token: number } & Span)
  | { readonly kind: "releases"; readonly token: number; readonly atMs: number }
  /** A majority of the lease servers has acknowledged the release. */
  | { readonly kind: "released"; readonly token: number; readonly atMs: number }
  | { readonly kind: "aborted"; readonly token: number; readonly isHeld: boolean; readonly atMs: number }
  /** The fenced resource rejected the holder's write. */
  | { readonly kind: "refused"; readonly token: number; readonly isHeld: boolean; readonly atMs: number };

/** One JSON line sent to the fenced resource. The reply to a write says whether it was accepted. */
export type Line = { readonly name: string } & (
  | { readonly write: number; readonly token: number }
  | { readonly note: Note }
);

/** Reads the monotonic clock that all processes of a machine share. */
export function machineMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

/** A client for the test resource that checks fencing tokens. Messages are sent immediately and in order. */
export class FencedResourceClient {
  readonly #socket: Socket;
  readonly #writes = new Map<number, (isTaken: boolean) => void>();
  #lastWrite = 0;

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.on("error", () => undefined);
    createInterface({ input: socket }).on("line", (line) => {
      const [write, isTaken] = JSON.parse(line) as [number, boolean];
      this.#writes.get(write)?.(isTaken);
      this.#writes.delete(write);
    });
  }

  static connect(port: number): Promise<FencedResourceClient> {
    return new Promise((resolve, reject) => {
      const socket = connect({ host: "127.0.0.1", port, noDelay: true });
      socket.once("error", reject);
      socket.once("connect", () => resolve(new FencedResourceClient(socket)));
    });
  }

  note(name: string, note: Note): void {
    this.#send({ name, note });
  }

  write(name: string, token: number): Promise<boolean> {
    this.#lastWrite += 1;
    const write = this.#lastWrite;
    this.#send({ name, write, token });
    return new Promise((resolve) => this.#writes.set(write, resolve));
  }

  close(): void {
    this.#socket.end();
  }

  #send(line: Line): void {
    this.#socket.write(`${JSON.stringify(line)}\n`);
  }
}
