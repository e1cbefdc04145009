import { describe, expect, test } from "vitest";
import { embeddedBus } from "../../../../src/bus/embedded/bus.ts";
import { natsBus } from "../../../../src/bus/nats.ts";
import { InvalidArgumentError } from "../../../../src/kernel/errors/errors.ts";
import { quote } from "../../../../src/kernel/errors/quote.ts";
import type { Clash } from "../../../../src/resolve/types.ts";
import { Callbacks } from "../../../../src/runtime/callbacks/callbacks.ts";
import { ResolverTable } from "../../../../src/runtime/callbacks/resolver-table.ts";
import { Deadlines } from "../../../../src/runtime/scheduling/deadlines.ts";
import { RunQueue } from "../../../../src/runtime/scheduling/run-queue.ts";
import { Counts } from "../../../../src/runtime/telemetry/counts.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";
import { Shells } from "../../../support/clusters/shells.ts";

async function refusal(act: () => unknown): Promise<InvalidArgumentError> {
  try {
    await act();
  } catch (error) {
    expect(error).toBeInstanceOf(InvalidArgumentError);
    return error as InvalidArgumentError;
  }
  throw new Error("nothing was refused");
}

describe("error messages", () => {
  test("an error for invalid bus options shows what was given and what is expected", async () => {
    const servers = ["nats://a:4222"];
    const asText = await refusal(() => natsBus("nats://bob:hunter2@a" as never));
    expect(asText.message).toMatch(
      /^The options of natsBus\(\) are a string of 20 characters\. They must be an object with the options servers, credentials, .*dialTimeoutMs\.$/,
    );
    const list = await refusal(() => natsBus(servers as never));
    expect(list.message).toMatch(
      /^The options of natsBus\(\) are an array of 1 item\. They must be an object with/,
    );
    const unknown = await refusal(() => natsBus({ server: "nats://bob:hunter2@a" } as never));
    expect(unknown.path).toBe("natsBus.server");
    expect(unknown.message).toMatch(
      /^Unknown option "server" for natsBus\(\)\. Known options: servers, credentials, /,
    );
    const port = await refusal(() => embeddedBus(4229 as never));
    expect(port.message).toBe(
      "The options of embeddedBus() are a number. They must be an object with the options port, key.",
    );
  });

  test("an error for an invalid address shows what was given and what is expected", async () => {
    const shells = new Shells("addresses");
    const node = await shells.start("a");
    const wrongs: readonly (readonly [to: unknown, path: string, words: RegExp])[] = [
      [
        { nam: "x" },
        "to",
        /^to is an object\. It must be a pid, a process, \{ name, scope\? \} or \{ strictName, scope\? \}\.$/,
      ],
      [{ group: "g" }, "to", /To reach a group, use multicall\(\) or publish\(\)\.$/],
      [
        "n",
        "to",
        /^to is a string of 1 character\. It must be a pid, a process, \{ name, scope\? \} or \{ strictName, scope\? \}\.$/,
      ],
      [undefined, "to", /^to is undefined\. It must be a pid/],
      [
        { name: "x", scop: "s" },
        "to.scop",
        /^Unknown option "scop" for an address\. Known options: name, scope\.$/,
      ],
      [
        { name: "x", scope: "closed" },
        "to.scope",
        /^to\.scope is "closed"\. It must be a scope that this node/,
      ],
      [{ name: "x", scope: 5 }, "to.scope", /^to\.scope is 5\. It must be a non-empty string/],
      [{ name: 5 }, "to.name", /^to\.name is 5\. It must be a non-empty string/],
    ];
    for (const [to, path, words] of wrongs) {
      for (const act of [
        () => node.call(to as never, 1),
        () => node.send(to as never, 1),
        () => node.multicall([node.spawn(), to] as never, 1),
      ]) {
        const error = await refusal(act);
        if (!error.path.startsWith("to[1]")) {
          expect(error.path).toBe(path);
          expect(error.message).toMatch(words);
        } else {
          expect(error.path).toBe(path.replace("to", "to[1]"));
        }
      }
    }
    expect((await refusal(() => node.multicall({ group: "g", scope: "closed" }, 1))).path).toBe("to.scope");
    expect((await refusal(() => node.multicall({ group: "" }, 1))).path).toBe("to.group");
    const listless = await refusal(() => node.multicall({ name: "n" } as never, 1));
    expect(listless.message).toBe(
      "to is an object. It must be { group, scope? } or an array of addresses. An address is a pid, a process, { name, scope? } or { strictName, scope? }.",
    );
    expect((await refusal(() => node.monitor({ name: "n", scope: "closed" }))).path).toBe("target.scope");
    expect((await refusal(() => node.monitor({ name: "n", scop: "s" } as never))).path).toBe("target.scop");
    expect((await refusal(() => node.monitor({ nod: "x" } as never))).message).toBe(
      "target is an object. It must be a pid, a process, { node }, { strictName, scope? }, or { name, scope? }.",
    );
  });

  test("an error for an invalid clash resolver result shows what was given and what is expected", () => {
    const errors: unknown[] = [];
    const silent = (): void => {};
    const logger = {
      ...{ debug: silent, info: silent, warn: silent },
      error: (details: object) => void errors.push((details as { readonly error: unknown }).error),
    };
    const clock = new VirtualClock();
    const table = new ResolverTable({
      callbacks: new Callbacks(clock, new Deadlines(clock), logger, 10_000, new RunQueue(clock, () => {})),
      resolverMs: 5_000,
      metadata: { name: "metadataBytes", bytes: 100 },
      counts: new Counts(),
      logger,
    });
    const clash: Clash = { name: "n", scope: "s", contenders: [] };
    table.run(
      table.add(() => ({ keep: "newest" }) as never),
      clash,
      silent,
    );
    expect(errors).toHaveLength(1);
    expect((errors[0] as Error).message).toBe(
      "verdict is an object. It must be { keep, losers, meta? }, where keep is the pid of a contender " +
        'and losers "exit" or "notify", or { keep: "none", notify }, where notify is true or false.',
    );
  });

  test("error messages print NaN, Infinity and other unusual numbers readably", () => {
    expect([Number.NaN, Number.POSITIVE_INFINITY, -0, 1.5].map(quote)).toEqual([
      "NaN",
      "Infinity",
      "0",
      "1.5",
    ]);
  });
});

test("frames with a wrong or missing signature are logged with the cause and the sender", async () => {
  const shells = new Shells("other secrets");
  await shells.start("signs", { secret: "correct horse" });
  await expect(shells.start("signs-not")).rejects.toThrow("another secret");
  const warnings = shells.log.filter(({ message }) => message.includes("were dropped"));
  expect(warnings.map(({ message }) => message)).toEqual([
    "Messages from another node were dropped. It has another secret, or only one of the two nodes has a secret.",
    "Messages from another node were dropped. It has another secret, or only one of the two nodes has a secret.",
  ]);
  expect(warnings.map(({ details }) => (details as { readonly sender: string }).sender).sort()).toEqual([
    "signs",
    "signs-not",
  ]);
});
