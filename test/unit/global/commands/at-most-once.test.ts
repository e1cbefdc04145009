import { expect, test } from "vitest";
import { AnswerCache } from "../../../../src/global/commands/answer-cache.ts";
import {
  ANSWER_BYTES,
  MAX_ANSWER_BYTES,
  MAX_DOWN_NODES,
  MAX_FINISHED_WORDS,
} from "../../../../src/global/limits.ts";
import type { NodeId } from "../../../../src/kernel/ids.ts";
import { nodeNamed } from "../entries.ts";
import { NameCluster } from "../name-cluster.ts";
import type { NameNode } from "../name-node.ts";

const OUTCOME = { kind: "noSuchName" } as const;
const sender = nodeNamed("sender");

function declareDown(observer: NameNode, node: NodeId): void {
  observer.act((nowMs) => observer.scope.peerDown(node, { kind: "nodeDown", node, cause: "silent" }, nowMs));
}

/** Node a declares b down, and meets it again. Node b never sees a as down. */
function cutOff(cluster: NameCluster, meanwhile = () => {}): void {
  const { a, b } = cluster;
  declareDown(a, b.id);
  meanwhile();
  cluster.loses = () => false;
  b.step((nowMs) => b.scope.peerRejoined(a.id, nowMs));
  cluster.heal();
  cluster.run(1_000);
}

test("A6: an update whose answer was lost does not conflict with itself", () => {
  using cluster = new NameCluster();
  cluster.a.hold("x");
  cluster.loseNext("response");
  const update = cluster.b.update("x", 1);
  cutOff(cluster);
  expect(update.outcome).toBe("registration");
});

test("A6: a resent unregister leaves the next holder alone", () => {
  using cluster = new NameCluster();
  const { a, b } = cluster;
  a.hold("x");
  cluster.loseNext("response");
  const unregister = b.unregister("x");
  const next = a.hold("x");
  cutOff(cluster);
  expect([unregister.outcome, a.holder("x")]).toEqual([true, next]);
});

test.each(["b", "c"] as const)(
  "A6: a running transfer to %s is not repeated when its caller returns",
  (target) => {
    using cluster = new NameCluster();
    const { a, b } = cluster;
    a.hold("x");
    cluster.loseNext("response");
    const transfer = b.transfer("x", cluster[target].spawn());
    const next = cluster.c.hold("x", { takeover: true });
    cutOff(cluster);
    expect([transfer.outcome, a.holder("x")]).toEqual(["registration", next]);
  },
);

test.each(["request", "claim"])("a transfer to a returning caller succeeds after a lost %s", (kind) => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  const [name, pid] = [cluster.nameAt(c), b.spawn()];
  a.hold(name);
  cluster.loses = ({ message, to }) => message.kind === kind && to !== a;
  const transfer = b.transfer(name, pid);
  cutOff(cluster);
  expect([transfer.outcome, a.holder(name)]).toEqual(["registration", pid]);
});

test("commands that were cancelled when their caller went down run in order when it returns", () => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  const [name, pid] = [cluster.nameAt(c), a.spawn()];
  cluster.loseNext("claim");
  const requests = [b.register(name, pid), b.unregister(name, pid)];
  cutOff(cluster);
  expect(requests.map(({ outcome }) => outcome)).toEqual(["registration", true]);
});

test("A6: commands fail if too many down nodes have displaced their answers", () => {
  using cluster = new NameCluster();
  const { a, b } = cluster;
  for (const name of ["x", "y"]) a.hold(name);
  cluster.loses = ({ message }) => message.kind === "response";
  const requests = [b.update("x", 1), b.unregister("y"), b.register("z", a.spawn())];
  const next = a.hold("y");
  cutOff(cluster, () => {
    for (let index = 0; index < MAX_DOWN_NODES; index += 1) {
      const node = nodeNamed(`n${index}`);
      a.act((nowMs) => a.scope.peerUp(node, nowMs));
      a.receive(node, { kind: "requestAbandoned", scope: "default", request: 1 });
      declareDown(a, node);
      a.gone.add(node);
    }
  });
  for (const { answer } of requests)
    expect(answer).toMatchObject({
      error: { code: "NODE_DOWN", message: expect.stringContaining("may have happened") },
    });
  expect([a.holder("y"), a.holder("z"), b.update("x", 2).outcome]).toEqual([next, undefined, "registration"]);
});

test.each([
  ["without acknowledgements displaces", false, "forgotten"],
  ["with acknowledgements keeps", true, OUTCOME],
])("a burst %s a lost answer, and a lost request can still run", (_label, acknowledges, expected) => {
  const cache = new AnswerCache();
  cache.add(sender, 2, OUTCOME);
  for (let request = 3; request < 3 + MAX_ANSWER_BYTES / ANSWER_BYTES; request += 1) {
    cache.add(sender, request, OUTCOME);
    if (acknowledges) cache.acknowledge(sender, 1, [request]);
  }
  expect([cache.get(sender, 1), cache.get(sender, 2)]).toEqual([undefined, expected]);
});

test("a request that is older than the bitmap of finished requests cannot run", () => {
  const cache = new AnswerCache();
  for (let word = 0; word <= MAX_FINISHED_WORDS; word += 1) cache.add(sender, 32 * word + 1, OUTCOME);
  expect([cache.get(sender, 31), cache.get(sender, 32)]).toEqual(["forgotten", undefined]);
});

test("late copies of acknowledged requests find no answer, and do not run", () => {
  using cluster = new NameCluster();
  const { a, b } = cluster;
  for (const name of ["x", "y"]) a.hold(name);
  b.update("x", 1);
  cluster.loseNext("response");
  b.update("y", 1);
  for (const meta of [2, 3]) b.update("x", meta);
  for (const { message } of cluster.sent.splice(0)) if (message.kind === "request") a.receive(b.id, message);
  const answers = cluster.sent.flatMap(({ message }) =>
    message.kind === "response" ? [message.outcome.kind] : [],
  );
  expect(answers).toEqual(["nodeDown", "registered", "nodeDown", "registered"]);
});

test.each(["a", "b"] as const)(
  "unregister with a pid follows the pending register of a process on %s",
  (owner) => {
    using cluster = new NameCluster();
    const { a, c } = cluster;
    const [name, pid] = [cluster.nameAt(c), cluster[owner].spawn()];
    cluster.pause(c);
    const requests = [a.register(name, pid), a.unregister(name, pid)];
    expect(a.unregister(name, cluster[owner].spawn()).outcome).toBe(false);
    cluster.resume();
    expect([...requests.map(({ outcome }) => outcome), a.holder(name)]).toEqual([
      "registration",
      true,
      undefined,
    ]);
  },
);
