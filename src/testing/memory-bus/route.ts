import { Pipe } from "./pipe.ts";

/** One direction of the link between two bus servers: a route, a gateway or a leaf connection. */
export class Route extends Pipe {
  /** The bytes of all frames that have entered the route. */
  sentBytes = 0;
  #breaks = 0;

  get isBroken(): boolean {
    return this.#breaks > 0;
  }

  override send(bytes: number, done: (isLost: boolean) => void): void {
    if (this.isBroken) done(true);
    else {
      this.sentBytes += bytes;
      super.send(bytes, done);
    }
  }

  /** Loses everything until `repair` has been called once for each break. */
  break(): void {
    this.#breaks += 1;
    this.reset();
  }

  repair(): void {
    this.#breaks -= 1;
  }
}
