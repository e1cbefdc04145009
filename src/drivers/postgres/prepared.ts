import { monotonicNow } from "../../kernel/clock.ts";
import { realClock } from "../../kernel/real-clock.ts";
import { valueAt } from "../../kernel/unknown-fields.ts";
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
  query(statement: { readonly text: string }): Promise<unknown>;
}

interface Usage {
  untilMs: number;
  uses: number;
  isPrepared: boolean;
}

/** Decides when a statement is sent by name, so that the server need not parse and plan it again. */
export class PreparedStatements {
  /** False once it is known that connections do not keep their statements. */
  isEnabled = true;
  readonly #usages = new WeakMap<Client, Record<string, Usage>>();

  /** Counts one use. @returns true if it should carry the name */
  async use(client: Client, name: string, text: string): Promise<boolean> {
    if (!this.isEnabled) return false;
    const usages = this.#usages.get(client) ?? {};
    this.#usages.set(client, usages);
    usages[name] ??= { untilMs: 0, uses: 0, isPrepared: false };
    const usage = usages[name];
    const nowMs = monotonicNow(realClock);
    if (nowMs >= usage.untilMs) Object.assign(usage, { untilMs: nowMs + PLAN_MS, uses: 0 });
    usage.uses += 1;
    if (usage.uses !== MIN_USES) return usage.uses > MIN_USES;
    // `pg` prepares each name only once.
    if (usage.isPrepared) await client.query({ text: `DEALLOCATE ${name}; PREPARE ${name} AS ${text}` });
    else if (await isBehindPooler(client)) this.isEnabled = false;
    usage.isPrepared = true;
    return this.isEnabled;
  }
}

/** A pooler such as PgBouncer may change the server process between statements, so it makes up the process id at login. */
async function isBehindPooler(client: Client): Promise<boolean> {
  const [row] = rowsOf(await client.query({ text: "SELECT pg_backend_pid()::text AS pid" }));
  return valueAt(row, ["pid"]) !== String(client.processID);
}
