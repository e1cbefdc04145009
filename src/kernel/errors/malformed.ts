import { keepClassNames } from "./class-names.ts";
import { RollcallError } from "./errors.ts";

/**
 * Data received from the bus is invalid. The receiving code catches this error, drops the frame and counts it. Users see it only
 * as the cause of another error.
 */
export class MalformedError extends RollcallError {
  readonly code = "MALFORMED";

  /** @param found what was expected and what was found, e.g. `a text of 1 to 512 bytes, not 7` */
  constructor(found: string, options?: ErrorOptions) {
    super(`malformed: ${found}`, options);
  }
}
keepClassNames({ MalformedError });
