import { RollcallError } from "../../kernel/errors.ts";
import { quote } from "../../kernel/quote.ts";

/** No node hosts the object type, so its states cannot be reached. */
export class NotHostedError extends RollcallError {
  readonly code = "NOT_HOSTED";

  constructor(readonly type: string) {
    super(
      `No node hosts objects of type ${quote(type)}. Their states can only be reached through a running host.`,
    );
  }
}

/** The store of an object type, or the release of one of its hosts, lacks an operation on states. Retrying does not help. */
export class NotSupportedError extends RollcallError {
  readonly code = "NOT_SUPPORTED";
}
