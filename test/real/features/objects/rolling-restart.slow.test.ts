import { expect, test } from "vitest";
import { natsBus, startNode } from "../../../../src/index.ts";
import { programOf } from "../../../programs/program.ts";
import { eventually, pause } from "../../../support/eventually.ts";
import { Ledger } from "../../../support/objects/ledger.ts";
import { OsProcess } from "../../../support/processes/os-process.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { PostgresServer } from "../../../support/servers/postgres-server.ts";

const PROGRAM = new URL("../../../support/objects/ledger-host.ts", import.meta.url);
const OBJECTS = Number(process.env["ROLLING_OBJECTS"] ?? 200);
const CALLERS = 32;
/** The pause between a caller's calls. Measurement runs have no pause. */
const PAUSE_MS = process.env["ROLLING_OBJECTS"] === undefined ? 50 : 0;

test("no durable object call fails during a rolling restart of all nodes under load (guarantee O6)", async () => {
  await using nats = await NatsServer.start();
  await using postgres = await PostgresServer.start();
  const run = (name: string): OsProcess => new OsProcess([programOf(PROGRAM), name, nats.url, postgres.url]);
  const processes = ["one", "two", "three"].map((name) => ({ name, process: run(name) }));
  await using caller = await startNode({
    cluster: "ledgers",
    name: "caller",
    bus: natsBus({ servers: nats.url }),
  });
  try {
    for (const { process } of processes) await process.says("hosts");
    const acknowledged = new Map<string, string[]>();
    const failures: unknown[] = [];
    const pauses: number[] = [];
    let isOver = false;
    let made = 0;
    const load = Array.from({ length: CALLERS }, async () => {
      while (!isOver) {
        made += 1;
        const key = `ledger ${made % OBJECTS}`;
        const entry = String(made);
        const beganMs = performance.now();
        try {
          const place = await caller.object(Ledger, key).add(entry);
          const entries = acknowledged.get(key) ?? [];
          acknowledged.set(key, entries);
          entries[place] = entry;
        } catch (error) {
          failures.push(error);
        }
        pauses.push(performance.now() - beganMs);
        if (PAUSE_MS > 0) await pause(PAUSE_MS);
      }
    });
    await eventually(() => made >= 2 * OBJECTS);
    for (const each of processes) {
      const beganMs = performance.now();
      each.process.signal("SIGTERM");
      expect(await each.process.ended()).toBe(0);
      if (process.env["ROLLING_OBJECTS"] !== undefined)
        console.log(`${each.name} left after ${Math.round(performance.now() - beganMs)} ms`);
      each.process = run(each.name);
      await each.process.says("hosts");
    }
    isOver = true;
    await Promise.all(load);
    expect(failures).toEqual([]);
    for (const [key, entries] of acknowledged)
      expect(await caller.object(Ledger, key).entries()).toEqual(entries);
    if (process.env["ROLLING_OBJECTS"] !== undefined) {
      pauses.sort((one, other) => one - other);
      const at = (share: number): number => Math.round(pauses[Math.floor(pauses.length * share)] ?? 0);
      console.log(`${made} calls: p50 ${at(0.5)} ms, p99 ${at(0.99)} ms, longest ${at(0.99999)} ms`);
    }
  } finally {
    for (const each of processes) await each.process[Symbol.asyncDispose]();
  }
});
