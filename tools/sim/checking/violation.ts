/** Thrown when an invariant is violated. */
export class InvariantViolation extends Error {
  constructor(
    /** The name of the violated invariant. */
    readonly invariant: string,
    /** A description of the observed state. */
    readonly seen: string,
    /** The virtual time of the violation. */
    readonly atMs: number,
  ) {
    super(`${invariant}: ${seen}, at ${atMs.toFixed(3)} ms`);
  }
}
