import { AsyncLocalStorage } from "node:async_hooks";
import { trace } from "@opentelemetry/api";
import { expect, onTestFinished, test } from "vitest";
import { type ClusterNode, createPubSub, defineObject, memoryObjects } from "../../../src/index.ts";
import { openTelemetry } from "../../../src/otel.ts";
import { Shells } from "../../support/clusters/shells.ts";
import { RecordedSpans } from "../../support/recorded-spans.ts";

const fail = (): never => {
  throw new Error("no");
};

type Act = (node: ClusterNode, slowly: () => Promise<void>) => unknown;

function cartOf(
  node: ClusterNode,
  slowly: () => Promise<void>,
  failing?: "claim" | "save",
  isSlowStart = false,
) {
  const Cart = defineObject("cart", {
    state: async () => ({ items: 0, started: isSlowStart && (await slowly()) }),
    calls: { add: (self) => ++self.state.items, fail, slowly, effect: (self) => self.after(fail) },
  });
  const inner = memoryObjects();
  let hasFailed = false;
  const check = (method: string): void => {
    if (method !== failing || hasFailed) return;
    hasFailed = true;
    fail();
  };
  node.host(Cart, {
    store: {
      claim: async (...args) => check("claim") ?? inner.claim(...args),
      save: async (...args) => check("save") ?? inner.save(...args),
      due: (...args) => inner.due(...args),
    },
  });
  return node.object(Cart, "ann", { timeoutMs: 60_000 });
}

test.each<[label: string, line: string, span: string, Act]>([
  ["a handler that throws", "A handler threw", "process", (node) => node.send(node.spawn(fail).pid, 1)],
  [
    "an async handler that rejects",
    "A handler threw",
    "process",
    (node) => node.send(node.spawn(async () => fail()).pid, 1),
  ],
  [
    "a slow handler",
    "The callback handler",
    "process",
    (node, slowly) => node.send(node.spawn(slowly).pid, 1),
  ],
  ["a failed process call", "A call failed", "process/call", (node) => node.call(node.spawn(fail).pid, 1)],
  [
    "a full mailbox",
    "A mailbox is full",
    "send",
    (node) => {
      const { pid } = node.spawn(() => undefined, { mailbox: 1 });
      for (const message of [1, 2]) node.send(pid, message);
    },
  ],
  [
    "a failing topic listener",
    "A listener of a topic",
    "process",
    (node) => {
      createPubSub(node).subscribe("news", fail);
      createPubSub(node).broadcast("news", 1);
    },
  ],
  ["a failed object call", "A call failed", "cart/fail", (...args) => cartOf(...args).fail()],
  [
    "a failed call addressed by object type and key",
    "A call failed",
    "cart/fail",
    (node, slowly) => cartOf(node, slowly) && node.call({ object: "cart", key: "ann" }, { call: "fail" }),
  ],
  [
    "a failed one-way message",
    "A one-way message",
    "cart/fail",
    (node, slowly) => cartOf(node, slowly) && node.send({ object: "cart", key: "ann" }, { call: "fail" }),
  ],
  ["a slow object method", "The callback cart.slowly", "cart/slowly", (...args) => cartOf(...args).slowly()],
  [
    "a slow state initializer",
    "The callback cart.state",
    "cart/add",
    (...args) => cartOf(...args, undefined, true).add(),
  ],
  [
    "a failed after-save callback",
    "A self.after() callback",
    "cart/effect",
    (...args) => cartOf(...args).effect(),
  ],
  [
    "a failed object load",
    "An object could not be loaded",
    "load cart",
    (...args) => cartOf(...args, "claim").add(),
  ],
  [
    "a failed object save",
    "An object could not be saved",
    "save cart",
    (...args) => cartOf(...args, "save").add(),
  ],
])(
  "a log line is written inside the trace span of the work that caused it: %s",
  async (_label, line, span, act) => {
    const spans = new RecordedSpans();
    const transaction = new AsyncLocalStorage<string>();
    onTestFinished(() => transaction.disable());
    const lines: [spanId: string | undefined, transaction: string | undefined][] = [];
    const log = (_details: object, message: string): void => {
      if (message.startsWith(line))
        lines.push([trace.getActiveSpan()?.spanContext().spanId, transaction.getStore()]);
    };
    const shells = new Shells("logs");
    const node = await shells.start("a", {
      telemetry: openTelemetry(),
      logger: { debug: log, info: log, warn: log, error: log },
      limits: { slowCallbackMs: 500 },
    });
    const slowly = () => new Promise<void>((resolve) => shells.clock.after(1_000, resolve));
    transaction.run("open", () => spans.within("request", () => act(node, slowly))).catch(() => undefined);
    await shells.run(3_000);
    expect(lines.map(([spanId, open]) => [spans.placeOf(spanId), open])).toEqual([
      [`request: ${span}`, undefined],
    ]);
  },
);
