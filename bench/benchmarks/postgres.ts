// Bottlenecks:
//
// - `postgres-hot`, `postgres-spread`: processor time. Concurrent changes to one object share a save, and objects share
//   statements. Each transaction of the reference takes four statements.
// - `postgres-single`: a NATS request and one prepared `UPDATE`, which alone take nearly as long as the reference's
//   transaction. Routing, the mailbox, the state's copy and the batching of saves add to that.
import pg from "pg";
import { defineObject } from "../../src/index.ts";
import { postgresObjects } from "../../src/postgres.ts";
import type { Benchmark, Contestant, Part, Place } from "../contest.ts";
import { sendInLanes } from "../load/sending.ts";
import { until } from "../measuring/arrivals.ts";

interface Shape {
  readonly callers: number;
  readonly keys: number;
}

const Account = defineObject("account", {
  state: () => ({ count: 0 }),
  calls: { add: (self) => ++self.state.count },
});

/** With the default of ten connections. */
function poolOf({ keep, postgresUrl }: Place): pg.Pool {
  const pool = new pg.Pool({ connectionString: postgresUrl });
  keep({ [Symbol.asyncDispose]: () => pool.end() });
  return pool;
}

function part({ callers, keys }: Shape, add: (key: string) => Promise<unknown>): Part {
  return {
    async prepare() {},
    send: ({ items }) => sendInLanes(items, callers, (item) => add(String(item % keys))),
    async arrived() {},
    async clear() {},
  };
}

function objects(shape: Shape): Contestant {
  return {
    name: "rollcall",
    does: "calls to objects in another process, each answered when its change is saved in PostgreSQL",
    async open(place: Place): Promise<Part> {
      const { index, node } = place;
      if (index === 1) node.host(Account, { store: postgresObjects(poolOf(place)) });
      await until(() => node.groups.count(`objects:${Account.name}`) === 1);
      return part(shape, (key) => node.object(Account, key).add());
    },
  };
}

function transactions(shape: Shape): Contestant {
  return {
    name: "SELECT FOR UPDATE",
    does: "BEGIN, SELECT … FOR UPDATE of a JSON state, UPDATE and COMMIT, from the caller's own pool of ten connections",
    async open(place: Place): Promise<Part> {
      const pool = poolOf(place);
      if (place.index === 0)
        await pool.query(`CREATE TABLE account (key text PRIMARY KEY, state jsonb NOT NULL);
INSERT INTO account SELECT key::text, '{"count":0}' FROM generate_series(0, ${shape.keys - 1}) AS key`);
      return part(shape, async (key) => {
        const client = await pool.connect();
        try {
          await client.query("BEGIN");
          const { rows } = await client.query("SELECT state FROM account WHERE key = $1 FOR UPDATE", [key]);
          const state = { count: rows[0].state.count + 1 };
          await client.query("UPDATE account SET state = $2 WHERE key = $1", [key, state]);
          await client.query("COMMIT");
        } finally {
          client.release();
        }
      });
    },
  };
}

function row(name: string, who: string, shape: Shape, items: number): Benchmark {
  return {
    name,
    what: `changes saved in PostgreSQL, ${who}. Both contestants have a pool of ten connections, and fsync is off`,
    unit: "changes a second",
    better: "more",
    items: { full: items, quick: 64 },
    places: 2,
    servers: { postgres: true },
    ours: objects(shape),
    references: [transactions(shape)],
  };
}

export const postgresRows: readonly Benchmark[] = [
  row("postgres-hot", "by 64 callers to one key", { callers: 64, keys: 1 }, 4_000),
  row("postgres-spread", "by 64 callers to 1,000 keys", { callers: 64, keys: 1_000 }, 6_000),
  row("postgres-single", "by one caller", { callers: 1, keys: 1 }, 2_000),
];
