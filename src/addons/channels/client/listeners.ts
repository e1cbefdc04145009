/** Listeners that cannot disturb each other or the client. */
export class Listeners<T> {
  readonly entries = new Set<{ readonly listener: (value: T) => void }>();

  /** Returns a function that removes the listener. It returns true the first time. */
  add(listener: (value: T) => void): () => boolean {
    const entry = { listener };
    this.entries.add(entry);
    return () => this.entries.delete(entry);
  }

  /** @param isCurrent checked before each listener, because an earlier one may have closed the client */
  emit(value: T, isCurrent: () => boolean): void {
    for (const entry of [...this.entries])
      if (this.entries.has(entry) && isCurrent()) notify(entry.listener, value);
  }
}

export function notify<T>(listener: (value: T) => void, value: T): void {
  try {
    listener(value);
  } catch (error) {
    console.error("A channel listener threw.", error);
  }
}
