import { expect, test } from "vitest";
import { defineObject, objectNamed } from "../../../../src/index.ts";
import { openTelemetry } from "../../../../src/otel.ts";
import { Shells } from "../../../support/clusters/shells.ts";
import { RecordedSpans } from "../../../support/recorded-spans.ts";

const Cart = defineObject("cart", {
  state: () => ({}),
  calls: {
    add: () => 1,
    hang: () => new Promise(() => undefined),
    fail() {
      throw new Error("no");
    },
  },
});

async function start() {
  const spans = new RecordedSpans();
  const shells = new Shells("unknown");
  const telemetry = openTelemetry();
  const [host, caller] = [
    await shells.start("host", { telemetry }),
    await shells.start("caller", { telemetry }),
  ];
  host.host(Cart);
  await shells.run(100);
  /** Returns the spans of a call, each as its node, name, service, method and originally requested method. */
  const spansOf = async (call: Promise<unknown>): Promise<readonly string[]> => {
    const before = spans.all.length;
    await shells.until(call.catch(() => undefined));
    const keys = ["rpc.service", "rpc.method", "rpc.method_original"];
    return spans.all
      .slice(before)
      .map(({ attributes, name }) =>
        [attributes["rollcall.node"], name, ...keys.flatMap((key) => attributes[key] ?? [])].join(" "),
      );
  };
  const call = (method: string, object = "cart", key = "ann") =>
    spansOf(caller.call({ object, key }, { call: method }));
  return { shells, host, caller, spansOf, call };
}

test("a call to an unknown method gets the placeholder label _OTHER in trace spans and metrics", async () => {
  const { call, caller, host, shells } = await start();
  expect(await call("order-17")).toEqual([
    "host cart/_OTHER cart _OTHER order-17",
    "caller cart/_OTHER cart _OTHER order-17",
  ]);
  caller.watch(objectNamed<never>("cart"), "ann", "order-18" as never);
  await shells.run(10);
  expect(host.stats().objects.byType["cart"]?.methods).toEqual({
    _OTHER: expect.objectContaining({ calls: 2, failures: { INVALID_ARGUMENT: 2 } }),
  });
});

test("a caller's telemetry records a method's name only after the hosting node confirms that the method exists", async () => {
  const { call } = await start();
  expect(await call("add")).toContain("caller cart/add cart add");
  expect(await call("fail")).toContain("caller cart/fail cart fail");
  expect(await call("hang", "cart", "one")).toEqual(["caller cart/_OTHER cart _OTHER hang"]);
  // The reply to an unknown method lists the known ones.
  await call("order-17");
  expect(await call("hang", "cart", "two")).toEqual(["caller cart/hang cart hang"]);
});

test("telemetry does not use a caller-supplied method name as a label when the sharding function throws", async () => {
  const { call, host, shells } = await start();
  host.host(defineObject("line", { state: () => ({}), calls: {}, together: () => JSON.parse("{") }));
  await shells.run(100);
  expect(await call("order-17", "line")).toEqual(["caller line/_OTHER line _OTHER order-17"]);
});

test("telemetry records the name of a timed-out method if the caller's node has the object definition", async () => {
  const { caller, host, spansOf } = await start();
  expect(await spansOf(caller.object(Cart, "one").hang())).toEqual(["caller cart/hang cart hang"]);
  expect(await spansOf(host.call({ object: "cart", key: "two" }, { call: "hang" }))).toEqual([
    "host cart/hang cart hang",
  ]);
});

test("telemetry uses the placeholder label _OTHER for an object type that no node knows", async () => {
  const { call, caller, spansOf } = await start();
  expect(await call("add", "user-17")).toEqual(["caller _OTHER/_OTHER _OTHER _OTHER add"]);
  expect(await spansOf(caller.object(objectNamed<typeof Cart>("user-18"), "ann").add())).toEqual([
    "caller _OTHER/_OTHER _OTHER _OTHER add",
  ]);
  const Unhosted = defineObject("list", { state: () => ({}), calls: { add: () => 1 } });
  expect(await spansOf(caller.object(Unhosted, "ann").add())).toEqual(["caller list/add list add"]);
});
