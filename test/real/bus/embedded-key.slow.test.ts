import { expect, test } from "vitest";
import { embeddedBus, startNode } from "../../../src/index.ts";
import { freePort } from "../../support/network/free-port.ts";
import { describeUnless } from "../../support/optional.ts";
import { buildRelease, RELEASE, RELEASE_0_9_0, whyNoRelease } from "../../support/package/released-build.ts";

describeUnless(whyNoRelease(RELEASE), `release ${RELEASE}`, () => {
  test("an old and a new node share the bus, whichever hosts it", async () => {
    const current = { embeddedBus, startNode };
    const released: typeof current = await import(`${await buildRelease(RELEASE)}/index.js`);
    for (const [first, second] of [
      [released, current],
      [current, released],
    ] as const) {
      const port = await freePort();
      await using host = await first.startNode({ cluster: "mixed", bus: first.embeddedBus({ port }) });
      await using guest = await second.startNode({ cluster: "mixed", bus: second.embeddedBus({ port }) });
      expect(await guest.call(host.spawn(() => "met").pid, "?")).toBe("met");
    }
  });
});

describeUnless(whyNoRelease(RELEASE_0_9_0), `release ${RELEASE_0_9_0}`, () => {
  test("an old and a new node refuse each other in both orders", async () => {
    const current = { embeddedBus, startNode };
    const released: typeof current = await import(`${await buildRelease(RELEASE_0_9_0)}/index.js`);
    for (const [first, second] of [
      [released, current],
      [current, released],
    ] as const) {
      const port = await freePort();
      await using _host = await first.startNode({ cluster: "mixed", bus: first.embeddedBus({ port }) });
      const starting = second.startNode({ cluster: "mixed", bus: second.embeddedBus({ port }) });
      await expect(starting).rejects.toThrow("incompatible version of the embedded bus");
    }
  });
});
