import { InvalidArgumentError } from "../kernel/errors/errors.ts";

/**
 * An argument or option is invalid. `path` identifies it, and `expected` describes the valid values. The message quotes the value
 * only where it cannot be a secret. Channels show browsers the errors that your code constructs, but not Rollcall's own.
 */
export class PublicInvalidArgumentError extends InvalidArgumentError {
  constructor(path: string, value: unknown, expected: string, message?: string) {
    super(path, value, expected, message);
    // A plain field, because it must cross the bus.
    Object.assign(this, { isFromApplication: true });
  }
}

// Applications know this class as `InvalidArgumentError`, so Rollcall's own errors are instances too.
Object.defineProperty(PublicInvalidArgumentError, "name", { value: "InvalidArgumentError" });
Object.defineProperty(PublicInvalidArgumentError, Symbol.hasInstance, {
  value(this: unknown, value: unknown): boolean {
    const type = this === PublicInvalidArgumentError ? InvalidArgumentError : this;
    return InvalidArgumentError[Symbol.hasInstance].call(type, value);
  },
});
Object.defineProperty(InvalidArgumentError.prototype, "constructor", { value: PublicInvalidArgumentError });
