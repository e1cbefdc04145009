import { expect, test } from "vitest";
import { natsBus, startNode } from "../../../../src/index.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { RandomPicker } from "../../../../tools/sim/plans/random-picker.ts";
import { programOf } from "../../../programs/program.ts";
import { DISAGREEMENT } from "../../../support/disagreements.ts";
import { pause } from "../../../support/eventually.ts";
import { Ledger } from "../../../support/objects/ledger.ts";
import { OsProcess } from "../../../support/processes/os-process.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { PostgresServer } from "../../../support/servers/postgres-server.ts";
import { RedisServer } from "../../../support/servers/redis-server.ts";

const PROGRAM = new URL("../../../support/objects/ledger-host.ts", import.meta.url);
const SECONDS = Number(process.env["STORM_SECONDS"] ?? 10);
const SEED = process.env["STORM_SEED"] ?? String(Date.now());
const KEYS = 1_000;
const CALLERS = 32;
const CALL_MS = 120_000;
/** Callers run at full speed for this long before a fault, so that it hits calls in flight. */
const BURST_MS = 200;
/** The pause between a caller's calls outside of bursts. */
const PAUSE_MS = 200;

interface Outcome {
  readonly entry: string;
  readonly place: number;
  readonly beganMs: number;
  readonly endedMs: number;
}

/** Makes Redis sync to disk before it replies, so that acknowledged writes survive a kill. */
const DURABLE_REDIS = "appendonly yes\nappendfsync always";

test.concurrent.each([
  ["PostgreSQL", () => PostgresServer.start()],
  ["Redis", () => RedisServer.start({ config: DURABLE_REDIS })],
] as const)(
  `durable objects on %s apply each write once despite crashes and pauses (STORM_SEED=${SEED}) (guarantees O1, O2)`,
  async (_, start) => {
    const draw = new RandomPicker(new SeededRandom(SEED));
    await using nats = await NatsServer.start();
    await using store = await start();
    const started: OsProcess[] = [];
    const run = (name: string): OsProcess => {
      const host = new OsProcess([programOf(PROGRAM), name, nats.url, store.url]);
      started.push(host);
      return host;
    };
    const hosts = ["one", "two", "three"].map((name) => ({ name, process: run(name) }));
    await using caller = await startNode({
      cluster: "ledgers",
      name: "caller",
      bus: natsBus({ servers: nats.url }),
    });
    const outcomesByKey = new Map<string, Outcome[]>();
    const failures: unknown[] = [];
    let isOver = false;
    let isBurst = false;
    let made = 0;
    const call = async (): Promise<void> => {
      while (!isOver) {
        made += 1;
        const entry = String(made);
        // A few hot keys get far more calls than the others.
        const key = `ledger ${made % 3 === 0 ? made % 5 : made % KEYS}`;
        const beganMs = performance.now();
        try {
          const place = await caller.object(Ledger, key, { id: entry, timeoutMs: CALL_MS }).add(entry);
          outcomesByKey.set(key, [
            ...(outcomesByKey.get(key) ?? []),
            { entry, place, beganMs, endedMs: performance.now() },
          ]);
        } catch (error) {
          failures.push(error);
        }
        if (!isBurst) await pause(PAUSE_MS);
      }
    };
    try {
      for (const { process } of hosts) await process.says("hosts");
      const load = Promise.all(Array.from({ length: CALLERS }, call));
      const endsAtMs = performance.now() + SECONDS * 1_000;
      while (performance.now() < endsAtMs) {
        await pause(draw.integerBetween(0, 1_500));
        isBurst = true;
        await pause(PAUSE_MS + BURST_MS);
        isBurst = false;
        const host = draw.pickOneOf(hosts);
        switch (draw.pickOneOf(["kill", "stop", "store"] as const)) {
          case "kill":
            await host.process[Symbol.asyncDispose]();
            host.process = run(host.name);
            await host.process.says("hosts");
            break;
          case "stop":
            host.process.signal("SIGSTOP");
            await pause(draw.integerBetween(100, 8_000));
            host.process.signal("SIGCONT");
            break;
          case "store":
            await store.kill();
            await store.run();
        }
      }
      isOver = true;
      await load;
      expect(failures).toEqual([]);
      for (const { output } of started) expect(output).not.toMatch(DISAGREEMENT);
      for (const [key, all] of outcomesByKey) {
        const entries = await caller.object(Ledger, key, { timeoutMs: CALL_MS }).entries();
        expect(new Set(entries).size).toBe(entries.length);
        expect(all.filter(({ entry, place }) => entries[place] !== entry)).toEqual([]);
        expect(
          all.filter(({ beganMs, place }) =>
            all.some((other) => other.endedMs < beganMs && other.place > place),
          ),
        ).toEqual([]);
      }
      if (process.env["STORM_SECONDS"] !== undefined) console.log(`${made} calls`);
    } finally {
      isOver = true;
      for (const { process } of hosts) {
        process.signal("SIGCONT");
        await process[Symbol.asyncDispose]();
      }
    }
  },
);
