/** The stored data of one object cannot be read. Other objects are not affected. */
export class DamagedError extends Error {
  override readonly name = "DamagedError";
}

/** True if a store failed because of one object's data, which shows that the store itself works. Redis has a code for it. */
export function isDamage(error: unknown): boolean {
  try {
    const { code, name } = error as { readonly code?: unknown; readonly name?: unknown };
    return name === "DamagedError" || code === "DAMAGED";
  } catch {
    // A user's store can throw anything.
    return false;
  }
}

/** @param what the file or folder, as the subject of a sentence */
export function damaged(what: string, fault: string): DamagedError {
  return new DamagedError(
    `${what} is damaged: ${fault}. Restore it from a backup, or delete it to reset the object.`,
  );
}

/**
 * Lets an alarm search skip damaged objects. A search can return alarms or fail, not both. So it returns the alarms of the other
 * objects first, and reports the damage once no other alarm is due.
 */
export class DamageCollector {
  #first: DamagedError | undefined;

  /** @returns undefined if the object is damaged */
  async skip<T>(reading: Promise<T>): Promise<T | undefined> {
    try {
      return await reading;
    } catch (error) {
      if (!(error instanceof DamagedError)) throw error;
      this.#first ??= error;
      return undefined;
    }
  }

  /** @throws DamagedError if an object was skipped and nothing else was found */
  throwIfEmpty<T>(found: readonly T[]): readonly T[] {
    if (found.length === 0 && this.#first !== undefined) throw this.#first;
    return found;
  }
}
