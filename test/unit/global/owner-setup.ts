import { vi } from "vitest";
import { Arbiter } from "../../../src/global/arbiter/arbiter.ts";
import { ArbiterMembership } from "../../../src/global/arbiter/arbiter-membership.ts";
import { Claimer } from "../../../src/global/arbiter/claimer.ts";
import { Owner } from "../../../src/global/commands/owner.ts";
import type { Task } from "../../../src/global/commands/task.ts";
import type { Command, Outcome } from "../../../src/global/messages.ts";
import { OwnEntries } from "../../../src/global/own-entries.ts";
import type { NameOperation, Superseded } from "../../../src/global/table/name-ops.ts";
import { makePid } from "../../../src/kernel/ids.ts";
import { retainedBy } from "../retained.ts";
import { metaOf, nodeNamed } from "./entries.ts";
import { FakeNameContext, OPEN_CLAIMS } from "./fake-name-context.ts";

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

/** Returns an owner whose arbiter never answers, so that the test decides how each claim ends. */
export function setUp() {
  const context = new FakeNameContext(self);
  const [writes, outcomes]: [NameOperation[], Outcome[]] = [[], []];
  Object.assign(context.log, {
    write: (operation: NameOperation) => {
      context.recorded.apply(self, writes.push(operation), operation);
      return writes.length;
    },
  });
  const arbiter = new Arbiter(context, OPEN_CLAIMS);
  const handleClaim = vi.spyOn(arbiter, "handleClaim").mockImplementation(() => {});
  const membership = new ArbiterMembership(context, () => claimer.oldestView());
  const claimer: Claimer<Task> = new Claimer(context, membership, arbiter, () => false);
  const cancelAdopt = vi.fn();
  const adopt = vi.fn<ConstructorParameters<typeof Owner>[3]>(() => cancelAdopt);
  const entries = new OwnEntries(context);
  const owner = new Owner(context, entries, claimer, adopt, () => 0);
  const run = (command: Command, resolver = 0) =>
    owner.execute(command, resolver, (outcome) => outcomes.push(outcome));
  const hold = (current: readonly Superseded[] = [], command: Command = REGISTER, resolver = 0) =>
    owner.claimEnded(run(command, resolver), { kind: "granted", claim: 9, current });
  const release = () => run({ kind: "unregister", name: "x", pid: undefined, isEviction: false });
  const retained = () => retainedBy(owner, ["FakeNameContext", "Owner.#claimer"]);
  const mocks = { adopt, cancelAdopt, handleClaim };
  return { ...mocks, claimer, context, entries, hold, outcomes, owner, release, retained, run, writes };
}
