import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { expect, expectTypeOf, onTestFinished, test } from "vitest";
import type { ClusterNode, Lock, PermitOptions } from "../../../../src/index.ts";
import { codeOf, cutOff, hold, logger, run, times } from "./permits-fixture.ts";

const never = (): never => expect.unreachable("The callback must not run.");
const untilLost = ({ signal }: Pick<Lock, "signal">) => once(signal, "abort");

const holdEach = (node: ClusterNode, permits: number) =>
  Promise.all(times(permits, () => hold(node, { permits })));

test("K10: callers run in order, in their own context, with one request for each permit", () =>
  run(async (sim, [a, b]) => {
    const releases = await holdEach(b, 3);
    const { processes } = a.stats();
    const context = new AsyncLocalStorage<number>();
    onTestFinished(() => context.disable());
    const order: unknown[] = [];
    const highest = new Map<number, bigint>();
    const work = async ({ isHeld, permit, token, tokenOf }: Lock) => {
      order.push(context.getStore());
      expect([isHeld(), tokenOf("api")]).toEqual([true, token]);
      expect(token).toBeGreaterThan(highest.get(permit) ?? 0n);
      highest.set(permit, token);
      await sim.sleep(10);
    };
    const calls = times(60, (index) =>
      context.run(index, () => a.strictNames.withLock("api", work, { permits: 3 })),
    );
    await sim.sleep(1_000);
    expect(a.stats().leases).toMatchObject({ waiting: 3, registering: 3 });
    await Promise.all([...releases.map((release) => release()), ...calls]);
    expect([order, [...highest.keys()].sort()]).toEqual([times(60, Number), [0, 1, 2]]);
    expect(a.stats()).toMatchObject({ processes, leases: { held: 0, registering: 0 } });
  }));

test("an uncontended call takes one of 100 permits", () =>
  run(async (_, [a]) => {
    for (let calls = 0; calls < 10; calls += 1)
      await a.strictNames.withLock("api", () => {}, { permits: 100 });
    expect(a.stats().leases.granted).toBe(10);
  }));

test("K10: a caller finds the one free permit, and gets whichever is released", () =>
  run(
    async (sim, [a, b, c]) => {
      const releases = await holdEach(b, 100);
      await sim.pick(releases)();
      const release = await hold(a, { permits: 100, timeoutMs: 500 });
      const next = c.strictNames.withLock("api", () => sim.nowMs, { permits: 100 });
      await sim.sleep(2_000);
      await release();
      const releasedAtMs = sim.nowMs;
      expect((await next) - releasedAtMs).toBeLessThan(100);
    },
    { seeds: 3 },
  ));

test("K5: a timeout or abort affects only its own caller", () =>
  run(async (sim, [a, b]) => {
    const releases = await holdEach(b, 2);
    const { processes } = a.stats();
    const controller = new AbortController();
    const order: number[] = [];
    const limits = [
      { timeoutMs: 200 },
      {},
      { signal: controller.signal },
      {},
      { take: "all", timeoutMs: 300 },
      {},
    ] as const;
    const calls = limits.map((limit, index) =>
      a.strictNames
        .withLock("api", () => void order.push(index), { permits: 2, ...limit })
        .catch((error) => error),
    );
    await sim.sleep(500);
    controller.abort("enough");
    await Promise.all(releases.map((release) => release()));
    const timeout = { code: "TIMEOUT", message: expect.stringContaining('withLock("api") timed out after') };
    expect(await Promise.all(calls)).toMatchObject([
      timeout,
      undefined,
      "enough",
      undefined,
      timeout,
      undefined,
    ]);
    expect(order).toEqual([1, 3, 5]);

    await hold(b, { permits: 2, take: "all" });
    const plain = await a.strictNames.withLock("api", never).catch(({ timeoutMs }) => timeoutMs);
    await expect(a.strictNames.withLock("api", never, { permits: 2 })).rejects.toMatchObject({
      timeoutMs: plain,
    });
    expect(a.stats()).toMatchObject({ processes, leases: { held: 0, registering: 0 } });
  }));

test("K9: an abort in the same tick as the grant leaks no permit", () =>
  run(async (sim, [a, b]) => {
    const { processes } = a.stats();
    const release = await hold(b, { permits: 1 });
    const controller = new AbortController();
    const call = a.strictNames.withLock("api", never, { permits: 1, signal: controller.signal });
    const abortOnGrant = async () => {
      for await (const _ of a.strictNames.watch("api"))
        if (a.stats().leases.held > 0) return controller.abort("enough");
    };
    const ended = Promise.all([abortOnGrant(), expect(call).rejects.toBe("enough")]);
    await sim.sleep(500);
    await Promise.all([release(), ended]);
    await sim.sleep(1_000);
    expect(a.stats()).toMatchObject({ processes, leases: { held: 0, registering: 0 } });
  }));

test("K3: ifAvailable skips only if no permit is free", () =>
  run(
    async (sim, nodes) => {
      const [a] = nodes;
      const options = { permits: 6, ifAvailable: true };
      const work = () => sim.sleep(2_000).then(() => "ran");
      const calls = nodes.flatMap((node) => times(2, () => node.strictNames.withLock("api", work, options)));
      await sim.sleep(1_000);
      expect(await a.strictNames.withLock("api", never, options)).toBeUndefined();
      expect(await a.strictNames.withLock("api", never, { ...options, take: "all" })).toBeUndefined();
      expect(await Promise.all(calls)).toEqual(times(6, () => "ran"));
      await sim.sleep(1_000);
      const burst = await Promise.all(times(8, () => a.strictNames.withLock("api", work, options)));
      expect(burst).toEqual([...times(6, () => "ran"), undefined, undefined]);
      expect(await a.strictNames.withLock("api", work, { ...options, take: "all" })).toBe("ran");
    },
    { seeds: 10 },
  ));

test("K3: missing lease servers are not mistaken for taken permits, and a waiter outlasts them", () =>
  run(async (sim, [a]) => {
    cutOff(sim, a);
    const patient = a.strictNames.withLock("api", () => "ran", { permits: 3, timeoutMs: 120_000 });
    for (const limit of [{ ifAvailable: true }, { timeoutMs: 20_000 }])
      expect(await codeOf(a.strictNames.withLock("api", never, { permits: 3, ...limit }))).toBe("NO_QUORUM");
    sim.heal();
    expect(await patient).toBe("ran");
  }));

test("K6: a lost permit rejects its caller, and is used again while that callback hangs", () =>
  run(async (sim, [a]) => {
    const options = { permits: 1, timeoutMs: 120_000 };
    const work = async (lock: Lock) => {
      cutOff(sim, a);
      await untilLost(lock);
      expect(lock.isHeld()).toBe(false);
      sim.heal();
      await next;
    };
    const lost = codeOf(a.strictNames.withLock("api", work, options));
    const next = codeOf(a.strictNames.withLock("api", () => {}, options));
    expect([await lost, await next]).toEqual(["LEASE_LOST", "ok"]);
  }));

test("a killed node's permits pass on when its leases expire", () =>
  run(async (sim, [a, b]) => {
    await holdEach(a, 3);
    for (let callers = 0; callers < 10; callers += 1) void hold(a, { permits: 3 });
    const taken = holdEach(b, 3).then(() => sim.nowMs);
    await sim.sleep(100);
    const killedAtMs = sim.nowMs;
    sim.kill(a);
    expect((await taken) - killedAtMs).toSatisfy((ms: number) => ms > 5_000 && ms < 11_000);
  }));

test("K8: a drain waits for waiting and running callers", () =>
  run(async (sim, [a, b]) => {
    const release = await hold(b, { permits: 2, take: "all" });
    const calls = times(6, (index) =>
      codeOf(
        a.strictNames.withLock("api", () => sim.sleep(500), {
          permits: 2,
          take: index === 3 ? "all" : undefined,
        }),
      ),
    );
    const drained = a.drain({ acceptMs: 0 });
    await sim.sleep(2_000);
    await Promise.all([release(), drained]);
    expect(await Promise.all(calls)).toEqual(times(6, () => "ok"));
  }));

test.each(["stop", "drain"])("K8: the end of %s rejects running and waiting callers", (how) =>
  run(async (sim, [a, b]) => {
    await b.strictNames.register("api", b.spawn());
    const calls = times(3_000, (index) =>
      codeOf(
        a.strictNames.withLock("api", untilLost, { permits: 3, take: index % 9 === 8 ? "all" : undefined }),
      ),
    );
    await sim.eventually(() => a.stats().leases.held === 2);
    await (how === "stop" ? a.stop() : a.drain({ deadlineMs: 500 }));
    expect(await Promise.all(calls)).toEqual(
      times(3_000, (index) => (index < 2 ? "LEASE_LOST" : "BUS_CLOSED")),
    );
  }),
);

test("callers beyond limits.leaseWaiters are refused, and the others are served", () =>
  run(
    async (sim, [a, b]) => {
      const release = await hold(b, { permits: 5, take: "all" });
      const call = () => a.strictNames.withLock("api", () => sim.sleep(10), { permits: 5 });
      const calls = times(30, () => call().catch(({ limit }) => limit));
      await sim.sleep(1_000);
      await release();
      expect(await Promise.all(calls)).toEqual(
        times(30, (index) => (index < 20 ? undefined : "leaseWaiters")),
      );
    },
    { limits: { leaseWaiters: 20 } },
  ));

test("a caller fails if its node may not queue for every permit", () =>
  run(
    async (_, [a, b]) => {
      await Promise.all(times(5, () => hold(b, { permits: 5, ifAvailable: true })));
      expect(await codeOf(a.strictNames.withLock("api", never, { permits: 5 }))).toBe("LIMIT_EXCEEDED");
    },
    { limits: { leaseWaiters: 4 } },
  ));

test("a permit whose wait failed is used again", () =>
  run(
    async (sim, [a, b]) => {
      const options = { permits: 3 };
      // It keeps the queue of `a` in use, which would otherwise start anew with all permits.
      await hold(a, options);
      const releases = [await hold(b, options), await hold(b, options)];
      await b.strictNames.register("other", b.spawn());
      for (let count = 0; count < 3; count += 1)
        void codeOf(a.strictNames.register("other", a.spawn(), { wait: true, timeoutMs: 1_000 }));
      expect(await codeOf(a.strictNames.withLock("api", never, options))).toBe("LIMIT_EXCEEDED");
      await Promise.all([sim.sleep(2_000), ...releases.map((release) => release())]);
      await Promise.all(times(2, () => hold(a, { ...options, timeoutMs: 1_000 })));
      expect(a.stats().leases.held).toBe(3);
    },
    { limits: { leaseWaiters: 3 } },
  ));

test("K11: a node's writers run in order, and wait with one request", () =>
  run(async (sim, [a, b]) => {
    const release = await hold(b, { permits: 3, take: "all" });
    const order: number[] = [];
    const options = { permits: 3, take: "all" } as const;
    const calls = times(20, (index) => a.strictNames.withLock("api", () => order.push(index), options));
    await sim.sleep(1_000);
    expect(a.stats().leases.registering).toBe(1);
    await Promise.all([release(), ...calls]);
    expect(order).toEqual(times(20, Number));
  }));

test("a callback that hangs is reported with its lock", () => {
  const warnings: object[] = [];
  return run(
    async (sim, [a, b]) => {
      await holdEach(a, 2);
      await sim.sleep(60_000);
      expect(warnings).toContainEqual(expect.objectContaining({ callback: "withLock", strictName: "api" }));
      const { running } = await b.inspect();
      expect(running.map(({ names }) => names).sort()).toEqual([["api"], ["api"]]);
    },
    { logger: { ...logger, warn: (details: object) => void warnings.push(details) } },
  );
});

test("the plain lock is permit 0, and other names and scopes are separate", () =>
  run(async (_, [a, b]) => {
    const options = { permits: 2, ifAvailable: true };
    await b.strictNames.withLock(["api", "api:0", "api:1"], async () => {
      expect(await a.strictNames.withLock("api", ({ permit }) => permit, options)).toBe(1);
      expect(await a.strictNames.withLock("api", never, { ...options, permits: 1 })).toBeUndefined();
      const { strictNames } = await a.scope("bank");
      expect(await strictNames.withLock("api", () => "ran", { ...options, take: "all" })).toBe("ran");
    });
    await hold(a, { permits: 2, take: "all" });
    const { holders } = await b.strictNames.list({ prefix: "api" });
    expect([...holders.keys()]).toEqual(["api", "api#rollcall.permit:1"]);
  }));

test("nodes with different numbers share the lower permits", () =>
  run(async (sim, [a, b, c]) => {
    let running = 0;
    let most = 0;
    const work = async () => {
      most = Math.max(most, ++running);
      await sim.sleep(200);
      running -= 1;
    };
    await Promise.all(
      times(60, (index) =>
        (index % 3 ? a : b).strictNames.withLock("api", work, { permits: index % 2 ? 3 : 5 }),
      ),
    );
    expect(most).toBe(5);
    await hold(c, { permits: 3, take: "all" });
    const permitOf = (permits: number) =>
      a.strictNames.withLock("api", ({ permit }) => permit, { permits, ifAvailable: true });
    expect([await permitOf(3), await permitOf(4)]).toEqual([undefined, 3]);
  }));

test("K9: invalid permits are refused before any name is taken", () =>
  run(async (_, [a]) => {
    const { strictNames } = a;
    const longest = "x".repeat(493);
    const cases: [path: string, name: unknown, options: object][] = [
      ...[0, 101, 1.5, "5", null, Number.NaN].map((permits): [string, unknown, object] => [
        "permits",
        "api",
        { permits },
      ]),
      ["permits", "api", { take: "all" }],
      ["take", "api", { permits: 2, take: 2 }],
      ["meta", "api", { permits: 2, meta: 7 }],
      ["name", ["api"], { permits: 2 }],
      ["name", `${longest}x`, { permits: 2 }],
      ["name", "api#rollcall.permit:1", {}],
      ["names[1]", ["a", "api#rollcall.permit:1"], {}],
    ];
    for (const [path, name, options] of cases)
      await expect(
        Reflect.apply(strictNames.withLock, strictNames, [name, never, options]),
      ).rejects.toMatchObject({
        code: "INVALID_ARGUMENT",
        path,
      });
    expect(await codeOf(strictNames.register("api#rollcall.permit:1", a.spawn()))).toBe("INVALID_ARGUMENT");
    expect(a.stats().leases.granted).toBe(0);
    await strictNames.withLock(longest, () => {}, { permits: 100, take: "all" });
    expect(a.stats().leases.granted).toBe(100);
  }));

test("the types follow permits and ifAvailable", () =>
  run(async (_, [{ strictNames }]) => {
    const waited = await strictNames.withLock("api", ({ permit }) => permit, { permits: 2 });
    const tried = await strictNames.withLock("api", async (lock) => lock.permit, {
      permits: 2,
      ifAvailable: true,
    });
    expectTypeOf(waited).toEqualTypeOf<number>();
    expectTypeOf(tried).toEqualTypeOf<number | undefined>();
    expectTypeOf({ take: "all" } as const).not.toExtend<PermitOptions>();
  }));
