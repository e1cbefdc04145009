/** The effect of a change to a name or group. */
export interface TableEffect<Kind, Event> {
  readonly kind: Kind;
  readonly scope: string;
  /** The name or group that has changed. */
  readonly key: string;
  readonly event: Event;
}

/** Many changes in a row as one effect, so that those that no watcher takes cost nothing. */
export interface TableChanges<Effect> {
  count(): number;
  at(index: number): Effect;
}

/**
 * Builds its event from an immutable entry only when it is read. A node that goes down can end a million entries in one step, and
 * most watchers want only a few keys, or get a `resync` after the first thousands.
 */
export class LazyTableEffect<const Kind, Event, Entry, Reason> implements TableEffect<Kind, Event> {
  constructor(
    readonly kind: Kind,
    readonly scope: string,
    readonly key: string,
    private readonly toEvent: (entry: Entry, reason: Reason) => Event,
    private readonly entry: Entry,
    private readonly reason: Reason,
  ) {}

  get event(): Event {
    return this.toEvent(this.entry, this.reason);
  }
}
