import { COMMAND_PREFIX } from "../../../kernel/ids.ts";
import type { Redact, Row } from "./feed.ts";

/** How many events of each kind a new watcher of the timeline gets. */
const EVENTS_PER_KIND = 200;

/** An event as the timeline's watchers get it. */
interface NumberedEvent extends Readonly<Record<string, unknown>> {
  readonly number: number;
  readonly table: string;
  readonly event: string;
}

/**
 * The rows of the timeline: its latest events. Each kind has its own room, so that frequent events cannot push out rare ones.
 * They are kept without metadata, which may be large.
 */
export class RecentEvents {
  /** Oldest first. */
  readonly #byKind = new Map<string, { readonly key: string; readonly data: NumberedEvent }[]>();

  add(key: string, data: NumberedEvent): void {
    const kind = kindOf(data);
    const kept = this.#byKind.get(kind) ?? [];
    this.#byKind.set(kind, kept);
    kept.push({ key, data: withoutMeta(data) });
    if (kept.length > EVENTS_PER_KIND) kept.shift();
  }

  /** Returns the events of all kinds, oldest first. */
  *rows(redact: Redact): Iterable<Row> {
    for (const { data, key } of [...this.#byKind.values()]
      .flat()
      .sort((a, b) => a.data.number - b.data.number)) {
      const shown = redact({ key, event: data.event, text: JSON.stringify(data) });
      if (shown !== undefined) yield { key: shown.key, text: () => shown.text };
    }
  }
}

/** The starts and ends of a table are one kind, because a start without its later end would mislead. */
function kindOf({ event, internal, name, table }: NumberedEvent): string {
  if (internal === true || (table === "nodes" && String(name).startsWith(COMMAND_PREFIX))) return "internal";
  return event === "updated" || event === "clash" ? event : table;
}

function withoutMeta({ meta: _meta, ...data }: NumberedEvent): NumberedEvent {
  const { contenders } = data;
  if (!Array.isArray(contenders)) return data;
  return { ...data, contenders: contenders.map(({ node, pid }) => ({ pid, node })) };
}
