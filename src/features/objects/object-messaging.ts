import { checkKeys } from "../../kernel/validation/options.ts";
import { checkText } from "../../kernel/validation/text.ts";
import { Value } from "../../kernel/values/value.ts";
import type { NodeParts } from "../../node/assemble-node.ts";
import { checkFrom } from "../../node/messaging/addressing.ts";
import type { CallOptions, Monitor, ObjectAddress, ObjectMessage, SendOptions } from "../../node/types.ts";
import { keysOf, toWaitOptions } from "../../runtime/waiting/wait-options.ts";
import { checkMessage } from "../methods/arguments.ts";
import type { Objects } from "./objects.ts";
import { checkKey } from "./shards.ts";

const ADDRESS_KEYS = keysOf<ObjectAddress>({ object: true, key: true });
const MESSAGE_KEYS = keysOf<ObjectMessage>({ call: true, args: true, id: true });

/** The maximum length of a type name. Same as in `objectNamed`. */
const MAX_TYPE_BYTES = 200;

/** True if the value has the shape of an object address. It does not validate the address. */
export function isObjectAddress(to: unknown): to is ObjectAddress {
  return (
    typeof to === "object" &&
    to !== null &&
    "object" in to &&
    !["pid", "node", "name", "strictName"].some((other) => other in to)
  );
}

/** Implements `send`, `call` and `monitor` for `{ object, key }` addresses, as opposed to `node.object` proxies. */
export class ObjectMessaging {
  readonly #parts: NodeParts;
  readonly #objects: Objects;

  constructor(parts: NodeParts, objects: Objects) {
    this.#parts = parts;
    this.#objects = objects;
  }

  send(to: ObjectAddress, message: unknown, options: SendOptions | undefined): void {
    const { args, id, key, method, type } = this.#read(to, message, options);
    this.#objects.send({ type, key, method, id }, args);
  }

  monitor(target: ObjectAddress): Monitor {
    const { key, object } = checkAddress(target, "target");
    const none = { node: this.#parts.core.self, reason: { kind: "noSuchProcess" } } as const;
    return this.#parts.monitors.monitorAfterLookup((signal) => this.#objects.find(object, key, signal), none);
  }

  /** Rejects if the call fails. @throws synchronously if an argument is invalid */
  call(to: ObjectAddress, message: unknown, options: CallOptions | undefined): Promise<unknown> {
    const { args, id, key, method, type } = this.#read(to, message, options);
    const { signal, timeoutMs } = toWaitOptions("call", options, this.#parts.core.limits.callMs);
    signal?.throwIfAborted();
    return this.#objects.call({ type, key, method, id, signal, timeoutMs }, args);
  }

  #read(to: ObjectAddress, message: unknown, options: SendOptions | undefined) {
    const { message: limit, self } = this.#parts.core;
    const { key, object: type } = checkAddress(to, "to");
    checkFrom(self, options?.from);
    const { args = [], call: method, id } = checkMessage(message, MESSAGE_KEYS, "an object");
    return { type, key, method, id, args: Value.encode(args, limit, "message.args") };
  }
}

/** @throws InvalidArgumentError */
function checkAddress(address: ObjectAddress, path: string): ObjectAddress {
  checkKeys(address, ADDRESS_KEYS, "the address of an object", `${path}.`);
  return {
    object: checkText(address.object, `${path}.object`, MAX_TYPE_BYTES),
    key: checkKey(address.key, `${path}.key`),
  };
}
