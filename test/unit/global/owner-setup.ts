import { vi } from "vitest";
import { Owner } from "../../../src/global/commands/owner.ts";
import type { Command, Outcome } from "../../../src/global/messages.ts";
import { OwnEntries } from "../../../src/global/own-entries.ts";
import type { NameOperation, Superseded } from "../../../src/global/table/name-ops.ts";
import { makePid } from "../../../src/kernel/ids.ts";
import { retainedBy } from "../retained.ts";
import { metaOf, nodeNamed } from "./entries.ts";
import { FakeNameContext } from "./fake-name-context.ts";

export const [self, a, b] = [nodeNamed("s"), nodeNamed("a"), nodeNamed("b")];
export const [pid, other, remote] = [makePid(self, 1), makePid(self, 2), makePid(a, 7)];
export const TAKEN: Superseded = { owner: b, id: 3, how: "takenOver" };
export const REGISTER = {
  kind: "register",
  name: "x",
  pid,
  meta: metaOf(1),
  takeover: false,
  keepsMeta: false,
  call: undefined,
} as const;
export const ADOPT = {
  kind: "adopt",
  name: "x",
  pid: other,
  meta: metaOf(2),
  from: { owner: a, id: 4 },
  definition: undefined,
  takeover: undefined,
  needsResolver: false,
} as const;

/** Returns an owner whose claims stay open until the test ends them. */
export function setUp() {
  const context = new FakeNameContext(self);
  const [writes, outcomes]: [NameOperation[], Outcome[]] = [[], []];
  Object.assign(context.log, {
    write: (operation: NameOperation) => {
      context.recorded.apply(self, writes.push(operation), operation);
      return writes.length;
    },
  });
  const claimer = { begin: vi.fn(() => "claim"), withdraw: vi.fn() };
  const cancelAdopt = vi.fn();
  const adopt = vi.fn<ConstructorParameters<typeof Owner>[3]>(() => cancelAdopt);
  const entries = new OwnEntries(context);
  const owner = new Owner(context, entries, claimer as never, adopt, () => 0);
  const run = (command: Command, resolver = 0) =>
    owner.execute(command, resolver, (outcome) => outcomes.push(outcome));
  const hold = (current: readonly Superseded[] = [], command: Command = REGISTER, resolver = 0) =>
    owner.claimEnded(run(command, resolver), { kind: "granted", claim: 9, current });
  const release = () => run({ kind: "unregister", name: "x", pid: undefined, isEviction: false });
  const retained = () => retainedBy(owner, ["FakeNameContext", "Owner.#claimer"]);
  const mocks = { adopt, cancelAdopt, claimer };
  return { ...mocks, context, entries, hold, outcomes, owner, release, retained, run, writes };
}
