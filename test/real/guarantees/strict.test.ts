import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { ownedPerTest } from "../../support/per-test.ts";
import { StrictCluster } from "../../support/strict-cluster.ts";
import { Witness } from "../../support/witness.ts";
import type { Written } from "../../support/worker/strict-commands.ts";

const TTL_MS = 3_000;
/** For those that a test does not wait to see fail. */
const LONG_MS = 40_000;

const own = ownedPerTest();

describe.concurrent("C1, C2: a holder whose event loop stood still knows before its next message, and its late write is refused", () => {
  test.each([1, 3])(
    "C1, C2: a holder whose event loop stood still knows before its next message, and its late write is refused (servers: %i)",
    async (servers) => {
      const witness = own(await Witness.start());
      const strict = own(await StrictCluster.start(2, TTL_MS, {}, servers));
      const [holder, heir] = strict.cluster.workers;
      const directory = await mkdtemp(join(tmpdir(), "rollcall-stall-"));
      own({ [Symbol.asyncDispose]: () => rm(directory, { recursive: true }) });
      const wake = join(directory, "wake");
      const { pid, token } = await holder.node.strictRegister("x", undefined, { onLost: "notify" });
      const [late, onlooker] = [
        await holder.node.strictWriter("x", witness.port),
        await holder.node.strictWriter("x", witness.port),
      ];
      const call = (to: typeof pid, message: unknown): Promise<Written> =>
        heir.node.call(to, message, { timeoutMs: LONG_MS }) as Promise<Written>;
      expect(await call(late, undefined)).toMatchObject({
        before: { aborted: false, isHeld: true },
        isTaken: true,
      });
      // It looks, and finds that it holds the name; and before it writes, it stands still until somebody else has written.
      const writing = call(late, wake);
      await holder.saw("blocking");
      const next = await heir.node.strictRegister("x", undefined, { wait: true, timeoutMs: LONG_MS });
      expect(next.token).toBeGreaterThan(token);
      expect(await call(await heir.node.strictWriter("x", witness.port), undefined)).toMatchObject({
        isTaken: true,
      });
      // On its way while the loop stands still: it is in the socket when that wakes, together with whatever else came.
      const asked = call(onlooker, undefined);
      await heir.node.flushed();
      await writeFile(wake, "");
      expect(await asked).toEqual({ before: { aborted: true, isHeld: false, remainingMs: 0 } });
      expect(await writing).toMatchObject({ before: { aborted: false, isHeld: true }, isTaken: false });
      expect(witness.counts).toEqual({ taken: 2, refused: 1 });
      expect(await holder.node.isAlive(pid)).toBe(false);
      await strict.cluster.checkBugs();
    },
  );
});

// Within a ttl and a second, as virtual time tells: `test/unit/lease/contention.test.ts`.
test.concurrent("C1, C2: the name of a holder that is killed is taken, with a higher token", async () => {
  const strict = own(await StrictCluster.start(2, TTL_MS));
  const [doomed, heir] = strict.cluster.workers;
  const { token } = await doomed.node.strictRegister("x", undefined);
  const waiting = heir.node.strictRegister("x", undefined, { wait: true, timeoutMs: LONG_MS });
  await eventually(async () => (await strict.inLine("x")).every((count) => count === 1));
  await strict.cluster.kill(doomed);
  expect((await waiting).token).toBeGreaterThan(token);
  await strict.cluster.checkBugs();
});
