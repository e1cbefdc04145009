import { expect, test, vi } from "vitest";
import { LocalCommands, type NameCommand } from "../../../../src/global/commands/local-commands.ts";
import type { RemoteCommands } from "../../../../src/global/commands/remote-commands.ts";
import type { Outcome } from "../../../../src/global/messages.ts";
import { makePid, type NodeId } from "../../../../src/kernel/ids.ts";
import { retainedBy } from "../../retained.ts";
import { drop, metaOf, nodeNamed, put } from "../entries.ts";
import { FakeNameContext } from "../fake-name-context.ts";

const [a, b] = [nodeNamed("a"), nodeNamed("b")];
const [holder, pid] = [makePid(a, 1), makePid(b, 2)];
const base = { request: 1, name: "x" };
const COMMANDS = {
  register: { ...base, kind: "register", pid, meta: metaOf(7), takeover: false, resolver: 0 },
  takeover: { ...base, kind: "register", pid, meta: metaOf(7), takeover: true, resolver: 0 },
  update: { ...base, kind: "updateName", revision: `${a}:1`, meta: metaOf(7) },
  transfer: { ...base, kind: "transfer", to: pid },
  unregister: { ...base, kind: "unregister", pid: undefined },
} satisfies Record<string, NameCommand>;
const REGISTERED = { kind: "registered", id: 1, position: 1 } as const;
const NO_SUCH_NAME = { error: { code: "NO_SUCH_NAME", missingName: "x" } };

/** Node a holds "x", and a caller on this node has sent a command to another node. */
function submitted(command: keyof typeof COMMANDS) {
  const context = new FakeNameContext();
  Object.assign(context.node, { isAlive: () => false });
  const cancel = vi.fn();
  const request = vi.fn<RemoteCommands["request"]>(() => cancel);
  const commands = new LocalCommands(context, {} as never, { request } as never);
  const answers = () =>
    context.effects.flatMap((effect) => (effect.kind === "answer" ? [effect.answer] : []));
  const reply = (outcome: Outcome) => {
    request.mock.lastCall?.[3](outcome);
    return answers();
  };
  const review = (nowMs = 0) => {
    context.nowMs = nowMs;
    commands.wakeAll();
    commands.review();
    return answers();
  };
  const retained = () =>
    retainedBy(commands, ["FakeNameContext", "LocalCommands.#remoteCommands", "LocalCommands.remoteWrites"]);
  context.recorded.apply(a, 1, put("x"));
  commands.submit(COMMANDS[command]);
  return { cancel, commands, context, recorded: context.recorded, reply, request, retained, review };
}

test.each([
  ["namesPerNode", "The node of this process has too many names"],
  ["tableBytes", "Names and group members take too much memory on the node of this process"],
  ["inboundBytes", "Too many name operations are waiting on the node of this process"],
  ["queuedPerName", 'Too many operations are waiting for the name "x"'],
])(
  "a name operation that exceeds the %s limit fails with an error that explains the limit",
  (limit, text) => {
    expect(submitted("register").reply({ kind: "limit", limit, allowed: 3 })).toMatchObject([
      { error: { code: "LIMIT_EXCEEDED", limit, allowed: 3, message: expect.stringContaining(text) } },
    ]);
  },
);

test.each([
  ["down", undefined, `Node ${b} is down.`],
  ["shutting down", true, `Node ${b} is shutting down and accepts no new registrations.`],
])("a failed name transfer says that the target node is %s", (_label, leaving, message) => {
  expect(submitted("transfer").reply({ kind: "nodeDown", node: b, leaving })).toMatchObject([
    { error: { code: "NODE_DOWN", node: b, message } },
  ]);
});

test("the error of a refused name transfer identifies the name's current holder", () => {
  const reported = makePid(b, 9);
  const refuse = (by: typeof pid | undefined, isFree = false) => {
    const { recorded, reply } = submitted("transfer");
    if (isFree) recorded.apply(a, 2, drop("x"));
    return reply({ kind: "taken", holder: by });
  };
  expect([refuse(reported), refuse(undefined), refuse(undefined, true)]).toMatchObject([
    [{ error: { holder: reported } }],
    [{ error: { holder } }],
    [NO_SUCH_NAME],
  ]);
});

test.each([
  ["released", drop("x")],
  ["replaced by a tombstone", put("x", { id: 1, serial: 0 })],
])("a metadata update fails if the name was %s before the reply arrived", (_label, operation) => {
  const { recorded, reply } = submitted("update");
  recorded.apply(a, 3, operation);
  expect(reply({ kind: "registered", id: 1, position: 2 })).toMatchObject([NO_SUCH_NAME]);
});

test("a metadata update succeeds if it was written before the name moved", () => {
  const { recorded, reply } = submitted("update");
  recorded.apply(a, 3, put("x", { serial: 5 }));
  expect(reply({ kind: "registered", id: 1, position: 2 })).toMatchObject([
    { registration: { pid: holder, meta: 7 } },
  ]);
});

test("an update that finds no entry waits for the owner's log, and then reports the new holder", () => {
  const { recorded, reply, review } = submitted("update");
  expect(reply({ kind: "noSuchName" })).toEqual([]);
  recorded.apply(a, 2, drop("x"));
  recorded.apply(b, 1, put("x", { serial: 2 }));
  expect(review()).toMatchObject([{ kind: "conflict", registration: { pid } }]);
});

test("a name transfer returns the new registration even if that has already ended", () => {
  const { recorded, reply, retained, review } = submitted("transfer");
  recorded.positions.set(b, 4);
  expect(reply({ kind: "elsewhere", owner: b, id: 3, position: 5 })).toEqual([]);
  recorded.positions.set(b, 5);
  const registration = { name: "x", pid, meta: undefined, node: b, revision: `${b}:5` };
  expect([review(), retained()]).toEqual([[{ kind: "registration", registration }], []]);
});

test("unregister does not wait for the log of a node that has gone down", () => {
  const { context, reply, review } = submitted("unregister");
  expect(reply({ kind: "flag", value: true, position: 2 })).toEqual([]);
  Object.assign(context.log, { follows: () => false });
  expect(review()).toEqual([{ kind: "flag", value: true }]);
});

test.each([
  ["transfer", 17],
  ["unregister", 17],
] as const)("a call to %s a name gives up if the name keeps moving between nodes", (command, requests) => {
  const { context, recorded, reply, request, retained } = submitted(command);
  for (let move = 1; move < 40 && context.effects.length === 0; move += 1) {
    const [from, to] = move % 2 === 1 ? [a, b] : [b, a];
    recorded.apply(from, 1 + move, drop("x"));
    recorded.apply(to, 1 + move, put("x"));
    reply({ kind: "noSuchName" });
  }
  expect([request.mock.calls.length, context.effects]).toMatchObject([requests, [{ answer: NO_SUCH_NAME }]]);
  expect(retained()).toEqual([]);
});

test("an unregister call that changed nothing is neither repeated nor counted as a write", () => {
  const { commands, reply } = submitted("unregister");
  expect(reply({ kind: "flag", value: false, position: 1 })).toEqual([{ kind: "flag", value: false }]);
  expect(commands.remoteWrites.size).toBe(0);
});

test.each([
  ["before its reply arrives", "before its reply"],
  ["before it is replicated", "before its log entry"],
  ["while lookups still show an older holder", "while an older holder is shown"],
])("cancelling a name registration %s leaks no state", (_label, when) => {
  const { cancel, commands, recorded, reply, retained, review } = submitted("register");
  if (when.startsWith("while")) recorded.apply(b, 1, put("x", { serial: 2, atMs: 2 }));
  if (when !== "before its reply") reply(REGISTERED);
  for (const _copy of [1, 2]) commands.abandon(1);
  recorded.apply(a, 2, drop("x"));
  recorded.positions.set(b, 1);
  expect([reply(REGISTERED), review(), cancel.mock.calls, retained()]).toEqual([[], [], [[]], []]);
});

test.each([
  { peer: "healthy", id: 1, waitsUntilMs: 4_000 },
  { peer: "healthy but not yet replicated", id: 2, waitsUntilMs: 4_000 },
  { peer: "suspected", id: 1, waitsUntilMs: 3_000 },
])(
  "a name takeover waits only a limited time for a former holder's node that is $peer",
  ({ peer, id, waitsUntilMs }) => {
    const { context, recorded, reply, review } = submitted("takeover");
    if (peer === "suspected") context.suspects.add(a);
    recorded.apply(b, 1, put("x", { serial: 2, supersedes: [{ owner: a, id, how: "takenOver" }] }));
    context.nowMs = 1_000;
    reply(REGISTERED);
    expect([waitsUntilMs - 1, waitsUntilMs].map(review)).toMatchObject([[], [{ registration: { pid } }]]);
  },
);

test.each([
  ["an ordinary name registration does not wait for the former holder's node", "register", true],
  ["a name takeover does not wait for the former holder's node if that node is down", "takeover", false],
] as const)("%s", (_title, command, isUp) => {
  const { context, recorded, reply } = submitted(command);
  Object.assign(context.log, { follows: (node: NodeId) => isUp || node !== a });
  recorded.apply(b, 1, put("x", { serial: 2, supersedes: [{ owner: a, id: 2, how: "takenOver" }] }));
  expect(reply(REGISTERED)).toMatchObject([{ registration: { pid } }]);
});
