import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { memoryObjects, natsBus, startNode } from "../../../../src/index.ts";
import { programOf } from "../../../programs/program.ts";
import { eventually } from "../../../support/eventually.ts";
import { OsProcess } from "../../../support/processes/os-process.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { PostgresServer } from "../../../support/servers/postgres-server.ts";

const PROGRAM = new URL("./program.ts", import.meta.url);

interface Entry {
  readonly what: "start" | "end";
  readonly by: string;
  readonly dueMs: number;
}

test("a schedule on PostgreSQL survives a drain, a crash in a run and the loss of NATS", async () => {
  await using nats = await NatsServer.start();
  await using postgres = await PostgresServer.start();
  const file = join(nats.directory, "journal");
  writeFileSync(file, "");
  const journal = (): Entry[] =>
    readFileSync(file, "utf8")
      .split("\n")
      .slice(0, -1)
      .map((line) => JSON.parse(line));
  const start = (name: string) => new OsProcess([programOf(PROGRAM), name, nats.url, postgres.url, file]);
  await using a = start("a");
  await using b = start("b");
  await using c = start("c");
  const processes = new Map(Object.entries({ a, b, c }));
  for (const each of processes.values()) await each.says("ready");
  /** Waits for two more runs, and returns the process of the last. */
  const runner = async (): Promise<OsProcess> => {
    const { length } = journal();
    await eventually(() => journal().length >= length + 4, { what: () => a.output + b.output + c.output });
    return processes.get(journal().at(-1)?.by ?? "") as OsProcess;
  };
  const beginLongRun = async (): Promise<OsProcess> => {
    const holder = await runner();
    holder.signal("SIGUSR2");
    await holder.says("long run");
    return holder;
  };

  const drained = await beginLongRun();
  drained.signal("SIGTERM");
  expect(await drained.ended()).toBe(0);
  const crashed = await beginLongRun();
  const crashAt = journal().length - 1;
  await nats.kill();
  await crashed.kill();
  await runner();

  const entries = journal();
  const [interrupted] = entries.splice(crashAt, 1);
  expect(entries[crashAt]).toMatchObject({ what: "start", dueMs: interrupted?.dueMs });
  const ticks = entries.flatMap(({ dueMs, what }) => (what === "end" ? dueMs : []));
  const inOrder = [...new Set(ticks)].sort((one, other) => one - other);
  expect(entries.slice(0, 2 * ticks.length).map(({ dueMs, what }) => `${what} ${dueMs}`)).toEqual(
    inOrder.flatMap((dueMs) => [`start ${dueMs}`, `end ${dueMs}`]),
  );
});

test("a schedule without lease servers says what to set", async () => {
  await using nats = await NatsServer.start();
  await using node = await startNode({ cluster: "schedule", bus: natsBus({ servers: nats.url }) });
  expect(() => node.schedule("job", { everyMs: 1_000 }, () => {}, { store: memoryObjects() })).toThrow(
    "ROLLCALL_LEASES",
  );
});
