import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { ownedPerTest } from "../../support/per-test.ts";
import { FencedResource } from "../../support/strict/fenced-resource.ts";
import { StrictCluster } from "../../support/strict/strict-cluster.ts";
import { SHORT_TTL_MS } from "../../support/strict/ttl.ts";
import type { Written } from "../../support/worker/strict-commands.ts";

/** A timeout for calls that are expected to succeed. */
const LONG_MS = 40_000;

const own = ownedPerTest();

describe.concurrent("a stalled holder of a lease-backed name", () => {
  test.each([1, 3])(
    "a stalled process learns that it lost its lease before handling messages, with %i lease server(s) (guarantees C1, C2)",
    async (servers) => {
      const resource = own(await FencedResource.start());
      const strict = own(await StrictCluster.start(2, SHORT_TTL_MS, {}, servers));
      const [holder, heir] = strict.cluster.workers;
      const directory = await mkdtemp(join(tmpdir(), "rollcall-stall-"));
      own({ [Symbol.asyncDispose]: () => rm(directory, { recursive: true }) });
      const wake = join(directory, "wake");
      const { pid, token } = await holder.node.strictRegister("x", undefined, { onLost: "notify" });
      const [late, onlooker] = [
        await holder.node.strictWriter("x", resource.port),
        await holder.node.strictWriter("x", resource.port),
      ];
      const call = (to: typeof pid, message: unknown): Promise<Written> =>
        heir.node.call(to, message, { timeoutMs: LONG_MS }) as Promise<Written>;
      expect(await call(late, undefined)).toMatchObject({
        before: { aborted: false, isHeld: true },
        isAccepted: true,
      });
      // The holder checks that it has the name, and then stalls before writing until another holder has written.
      const writing = call(late, wake);
      await holder.saw("blocking");
      const next = await heir.node.strictRegister("x", undefined, { wait: true, timeoutMs: LONG_MS });
      expect(next.token).toBeGreaterThan(token);
      expect(await call(await heir.node.strictWriter("x", resource.port), undefined)).toMatchObject({
        isAccepted: true,
      });
      // This call is sent during the stall, so it is already in the socket when the event loop resumes.
      const asked = call(onlooker, undefined);
      await heir.node.flushed();
      await writeFile(wake, "");
      expect(await asked).toEqual({ before: { aborted: true, isHeld: false, remainingMs: 0 } });
      expect(await writing).toMatchObject({ before: { aborted: false, isHeld: true }, isAccepted: false });
      expect(resource.counts).toEqual({ taken: 2, refused: 1 });
      expect(await holder.node.isAlive(pid)).toBe(false);
      await strict.cluster.checkBugs();
    },
  );
});

// `test/unit/lease/quorum/contention.slow.test.ts` checks in virtual time that this takes at most one TTL plus a second.
test.concurrent("a killed process's lease goes to another node, with a higher fencing token (guarantees C1, C2)", async () => {
  const strict = own(await StrictCluster.start(2, SHORT_TTL_MS));
  const [doomed, heir] = strict.cluster.workers;
  const { token } = await doomed.node.strictRegister("x", undefined);
  const waiting = heir.node.strictRegister("x", undefined, { wait: true, timeoutMs: LONG_MS });
  await eventually(async () => (await strict.waiterCounts("x")).every((count) => count === 1));
  await strict.cluster.kill(doomed);
  expect((await waiting).token).toBeGreaterThan(token);
  await strict.cluster.checkBugs();
});
