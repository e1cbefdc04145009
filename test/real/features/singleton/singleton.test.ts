import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { programOf } from "../../../programs/program.ts";
import { eventually } from "../../../support/eventually.ts";
import { OsProcess } from "../../../support/processes/os-process.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";

const PROGRAM = new URL("../../../support/singleton-program.ts", import.meta.url);

interface Line {
  readonly what: "stands" | "start" | "tick";
  readonly by: string;
  readonly done?: number;
}

let nats: NatsServer;
let folder: string;
beforeAll(async () => {
  nats = await NatsServer.start({ jetstream: true });
  folder = mkdtempSync(join(tmpdir(), "rollcall-singleton-"));
});
afterAll(async () => {
  await nats[Symbol.asyncDispose]();
  rmSync(folder, { recursive: true });
});

test.each(["available", "strict"])(
  "a cluster singleton (%s mode) keeps its state across a graceful exit, but not a crash (guarantee S3)",
  async (kind) => {
    const file = join(folder, kind);
    writeFileSync(file, "");
    const all = (): readonly Line[] =>
      readFileSync(file, "utf8")
        .split("\n")
        .slice(0, -1)
        .map((line) => JSON.parse(line) as Line);
    const lines = (): readonly Line[] => all().filter(({ what }) => what !== "stands");
    const starts = (): readonly Line[] => lines().filter(({ what }) => what === "start");
    const run = (name: string, ...fault: readonly string[]): OsProcess =>
      new OsProcess([programOf(PROGRAM), name, nats.url, file, kind, ...fault]);
    await using _broken = run("broken", "no disk");
    await using one = run("one");
    await using two = run("two");
    await using three = run("three");
    const processes: Readonly<Record<string, OsProcess>> = { one, two, three };
    const next = async (count: number): Promise<Line> => {
      await eventually(() => starts().length === count && lines().at(-1)?.what === "tick");
      return starts()[count - 1] as Line;
    };

    const first = await next(1);
    await eventually(() => all().filter(({ what }) => what === "stands").length === 4);
    processes[first.by]?.signal("SIGTERM");
    const second = await next(2);
    expect(second.done).toBe(lines().findLast(({ by }) => by === first.by)?.done);
    expect(await processes[first.by]?.ended()).toBe(0);

    processes[second.by]?.signal("SIGKILL");
    const third = await next(3);
    expect(third.done).toBeUndefined();
    expect(new Set([first.by, second.by, third.by]).size).toBe(3);
    // No previous owner did any work after the next one had started.
    const order = lines().map(({ by }) => by);
    expect(order.filter((by, index) => by !== order[index - 1])).toEqual([first.by, second.by, third.by]);
  },
);
