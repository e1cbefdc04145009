import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { Cli, rollcall } from "../../support/cli/command.ts";
import { isAlive, Journal } from "../../support/cli/journal.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/network/free-port.ts";

const O_NONBLOCK = 0o4000;
const AN_HOUR = ["--grace-ms", "3600000"];

const ownBus = async () => ({ ROLLCALL_BUS_PORT: String(await freePort()) });

async function runScript(script: string, words: readonly string[], flags = AN_HOUR): Promise<Cli> {
  return new Cli(["register", "job", ...flags, "--", "sh", "-c", script, "sh", ...words], await ownBus());
}

test("a program behind a script finishes its shutdown", async () => {
  using journal = new Journal();
  await using runner = await runScript('"$@"; true', journal.command("slow"));
  await eventually(() => journal.lines.some(({ kind }) => kind === "tick"));
  runner.signal("SIGTERM");
  expect(await runner.ended()).toBe(143);
  expect(journal.lines.at(-1)?.kind).toBe("end");
});

describe.runIf(process.platform === "linux")("on Linux", () => {
  test("a script's standard streams stay blocking", async () => {
    // The watchdog forwards the signal only after it has handled the start of the script.
    const script = 'trap "grep -h flags /proc/$$/fdinfo/[012]; exit" HUP; echo ready; while :; do :; done';
    await using runner = await runScript(script, []);
    await runner.says("ready");
    runner.signal("SIGHUP");
    await runner.ended();
    const flags = runner.lines.slice(1).map((line) => Number.parseInt(line.slice("flags:".length), 8));
    expect(flags.map((each) => each & O_NONBLOCK)).toStrictEqual([0, 0, 0]);
  });

  test("a program under timeout gets SIGTERM, and is killed before the runner exits", async () => {
    using journal = new Journal();
    const flags = ["--grace-ms", "2000"];
    await using runner = await runScript('timeout 300 "$@"; true', journal.command("stubborn"), flags);
    await eventually(() => journal.lines.some(({ kind }) => kind === "tick"));
    runner.signal("SIGTERM");
    expect(await runner.ended()).toBe(143);
    expect(isAlive((await journal.started(1)).pid)).toBe(false);
    expect(journal.lines.some(({ kind }) => kind === "asked")).toBe(true);
  });

  test("a signal that a script handles does not reach its other process groups", async () => {
    const script =
      "trap 'echo reload' HUP; timeout 300 sh -c 'echo ready; exec sleep 300' & wait; kill -TERM $!; wait $!";
    await using runner = await runScript(script, []);
    await runner.says("ready");
    runner.signal("SIGHUP");
    expect(await runner.ended()).toBe(143);
  });

  test("a script with a trap that waits for timeout in the background lets its program clean up", async () => {
    const program = 'trap "echo cleaned; exit" TERM; echo ready; sleep 300 & wait';
    await using runner = await runScript(`trap 'exit 7' TERM; timeout 300 sh -c '${program}' & wait`, []);
    await runner.says("ready");
    runner.signal("SIGTERM");
    expect(await runner.ended()).toBe(7);
    expect(runner.lines).toContain("cleaned");
  });

  test.each(["runner", "watchdog"])("killing the %s ends a program under timeout", async (victim) => {
    using journal = new Journal();
    await using runner = await runScript('echo $PPID; timeout 300 "$@"; true', journal.command("stubborn"));
    const { pid } = await journal.started(1);
    await eventually(() => runner.lines.length === 1);
    if (victim === "runner") runner.signal("SIGKILL");
    else process.kill(Number(runner.lines[0]), "SIGKILL");
    await eventually(() => !isAlive(pid));
  });

  test("a script that exits by itself loses its children at once, except those in their own session", async () => {
    using journal = new Journal();
    const script = 'JOB_OF=child timeout 300 "$@" & JOB_OF=detached setsid "$@" >/dev/null 2>&1 & read -r _';
    await using runner = await runScript(script, journal.command("stubborn"));
    await journal.started(2);
    runner.child.stdin?.write("\n");
    expect(await runner.ended()).toBe(0);
    expect(journal.starts.filter(({ pid }) => isAlive(pid)).map(({ of }) => of)).toStrictEqual(["detached"]);
  });

  test.each(["node", "a=b"])("the program %s gets every variable", async (name) => {
    const folder = mkdtempSync(join(tmpdir(), "rollcall-variables-"));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    symlinkSync(process.execPath, join(folder, name));
    const variables = { "a.b": ` "x" 'y' $HOME \\n #\n=`, "-u x": "", "2fa": "é", IFS: ":", _: "kept" };
    const command = [join(folder, name), "-p", "JSON.stringify(process.env)"];
    const ended = await rollcall(["register", "job", "--", ...command], {
      ...(await ownBus()),
      ...variables,
    });
    expect(JSON.parse(ended.stdout)).toMatchObject(variables);
    expect(ended.stdout).not.toContain("ROLLCALL_KEPT");
  });

  test.each([
    ["no-such-command-here", 127],
    ["/etc/passwd", 126],
  ])("with a dotted variable, %s still exits with %i", async (command, code) => {
    const variables = { ...(await ownBus()), "a.b": "c" };
    expect(await rollcall(["register", "job", "--", command], variables)).toMatchObject({ code });
  });
});
