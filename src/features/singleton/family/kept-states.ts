import type { Pid } from "../../../kernel/ids.ts";
import { asInternal } from "../../../kernel/internal-symbols.ts";
import { nextMicrotask } from "../../../kernel/time/clock.ts";
import { checkSpawnOptions } from "../../../node/arguments.ts";
import { spawnProcess } from "../../../node/core.ts";
import type { Process } from "../../../runtime/types.ts";
import { JobHandover } from "../handover.ts";
import type { CandidateContext } from "../singleton.ts";
import { type CandidateStatus, groupOf, joinOrExit, publishStatus } from "../singleton-group.ts";
import type { FamilySettings } from "./options.ts";

const KEEP_WARNING = "This node cannot keep the state of a job that waits for room.";

/**
 * The handover states that one host keeps for keys without room, at most one for each listed key. Each is offered by a member of the
 * key's group that never asks for the name, so the next holder fetches it like any other state.
 */
export class KeptStates {
  readonly #context: CandidateContext;
  readonly #settings: FamilySettings;
  readonly #members = new Map<string, Process>();

  constructor(context: CandidateContext, settings: FamilySettings) {
    this.#context = context;
    this.#settings = settings;
  }

  get size(): number {
    return this.#members.size;
  }

  /** Takes over the state that a leaving host offers. Never rejects. */
  async keep(key: string, host: Pid): Promise<void> {
    try {
      if (!this.#members.has(key)) await this.#keep(key, host);
    } catch (error) {
      this.#context.log.warn({ singletons: this.#settings.family, key, error }, KEEP_WARNING);
    }
  }

  /** Discards the states of all other keys. */
  retain(keys: ReadonlySet<string>): void {
    for (const [key, member] of this.#members) if (!keys.has(key)) member.exit();
  }

  async #keep(key: string, host: Pid): Promise<void> {
    const { core, directory, node } = this.#context;
    const { family, strict } = this.#settings;
    const name = `${family}:${key}`;
    let status: CandidateStatus = {
      ...{ strict, family, host, failed: undefined },
      ...{ runs: false, hands: false, available: false, leaves: true, keeps: true },
    };
    const others = () => directory.candidatesOf(name).filter(({ pid }) => pid !== member.pid);
    const handover = new JobHandover(node, core, name, {
      strict,
      others,
      watch: (onChange) => directory.watch(name, onChange),
      expectsCandidate: () => false,
      updateStatus: (change) => {
        status = { ...status, ...change };
        publishStatus(this.#context, groupOf(name), member, status);
        // The state has been fetched, or is stale. The member stays until a reply with it has been sent.
        if (!status.hands) nextMicrotask(() => void handover.awaitSuccessor(true).then(() => member.exit()));
      },
    });
    const member = spawnProcess(core, {
      ...checkSpawnOptions(handover.give, asInternal({ onNotice() {} }), core.limits.mailbox),
      describe: "internal",
    });
    joinOrExit(node, groupOf(name), member, status);
    this.#members.set(key, member);
    member.onEnd(() => {
      handover.pop();
      this.#members.delete(key);
    });
    const state = await handover.fetch();
    if (state === undefined) member.exit();
    else if (member.alive) await handover.offer(state);
  }
}
