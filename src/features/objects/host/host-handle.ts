import { printAs } from "../../../kernel/logging/custom-inspect.ts";
import type { ObjectHost } from "../types.ts";
import type { TypeHost } from "./host.ts";

/** What `node.host()` returns: the public interface of a `TypeHost`. */
export class HostHandle implements ObjectHost {
  static {
    printAs(HostHandle, "ObjectHost", (handle) => ({
      type: handle.#type,
      shards: handle.#host.owned.length,
    }));
  }

  readonly #type: string;
  readonly #host: TypeHost;

  constructor(type: string, host: TypeHost) {
    this.#type = type;
    this.#host = host;
  }

  close(): Promise<void> {
    return this.#host.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
