import { monotonicNow } from "../../kernel/time/clock.ts";
import { realClock } from "../../kernel/time/real-clock.ts";
import { isRecord, valueAt } from "../../kernel/validation/unknown-fields.ts";
import { rowsOf } from "./rows.ts";

/**
 * How long a plan is used. The server would keep it until the next ANALYZE, and a plan for a small table reads all rows, however
 * many there are by then.
 */
const PLAN_MS = 2_000;
/** Preparing costs a round trip, so a connection must first run a statement this often within `PLAN_MS`. */
const MIN_USES = 10;

interface Client {
  readonly processID?: unknown;
  query(statement: { readonly text: string; readonly values?: unknown[] }): Promise<unknown>;
}

interface Usage {
  untilMs: number;
  uses: number;
}

/** Decides when a statement is sent by name, so that the server need not parse and plan it again. */
export class PreparedStatements {
  /** False once it is known that connections do not keep their statements. */
  isEnabled = true;
  readonly #usages = new WeakMap<Client, Record<string, Usage>>();

  /** Counts one use. @returns true if it should carry the name */
  async use(client: Client, name: string): Promise<boolean> {
    if (!this.isEnabled) return false;
    const usages = this.#usages.get(client) ?? {};
    this.#usages.set(client, usages);
    usages[name] ??= { untilMs: 0, uses: 0 };
    const usage = usages[name];
    const nowMs = monotonicNow(realClock);
    if (nowMs >= usage.untilMs) Object.assign(usage, { untilMs: nowMs + PLAN_MS, uses: 0 });
    usage.uses += 1;
    if (usage.uses !== MIN_USES) return usage.uses > MIN_USES;
    // `pg` has no public way to prepare a name again, and Pgpool-II cannot bind a statement that SQL's PREPARE has replaced.
    const parsed = valueAt(client, ["connection", "parsedStatements"]);
    if (isRecord(parsed) && name in parsed) {
      await client.query({ text: `DEALLOCATE ${name}` });
      Reflect.deleteProperty(parsed, name);
    } else if (!isRecord(parsed) || (await isBehindPooler(client))) this.isEnabled = false;
    return this.isEnabled;
  }
}

/** A pooler such as PgBouncer may change the server process between statements, so it makes up the process id at login. */
export async function isBehindPooler(client: Client): Promise<boolean> {
  const text = "SELECT 1 WHERE pg_backend_pid()::text = $1";
  return rowsOf(await client.query({ text, values: [String(client.processID)] })).length === 0;
}
