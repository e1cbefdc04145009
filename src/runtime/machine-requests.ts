import { InvariantError } from "../kernel/errors.ts";
import { HashTable } from "../kernel/hash-table.ts";
import type { NodeId } from "../kernel/ids.ts";
import type { Answer, NodeEffect, NodeInput, NodeMachinePort, RequestId } from "../machine/types.ts";
import type { Registration } from "../resolve/types.ts";
import type { Pump } from "./pump.ts";
import { Wait, type WaitOptions, type Waits } from "./waits.ts";

/** Everything but an error, which rejects. */
type GoodAnswer = Exclude<Answer, { kind: "error" }>;

/** A question to the machine that has not been answered. */
class Request extends Wait<GoodAnswer> {
  readonly #id: RequestId;
  readonly #needs: RequestNeeds;

  constructor(needs: RequestNeeds, id: RequestId, options: WaitOptions) {
    super(needs.waits, options);
    this.#needs = needs;
    this.#id = id;
  }

  protected override forget(): void {
    this.#needs.open.delete(this.#id);
  }

  protected override gaveUp(): void {
    this.#needs.pump.feed({ kind: "abandon", request: this.#id });
  }

  protected override lagging(): readonly NodeId[] {
    return this.#needs.machine.lagging(this.#id);
  }
}

interface RequestNeeds {
  readonly waits: Waits;
  readonly machine: NodeMachinePort;
  readonly pump: Pump<NodeInput, NodeEffect>;
  readonly open: HashTable<RequestId, Request>;
}

/** What this node's machine has been asked for, and by whom. */
export class MachineRequests {
  readonly #needs: RequestNeeds;
  #lastId: RequestId = 0;

  constructor(waits: Waits, machine: NodeMachinePort, pump: Pump<NodeInput, NodeEffect>) {
    this.#needs = { waits, machine, pump, open: new HashTable() };
  }

  /**
   * Feeds an input that carries a request, and waits for its answer.
   *
   * @param onFed called when the machine has taken the input
   * @throws what the machine answers with, TimeoutError, the signal's reason, LimitExceededError, BusClosedError
   */
  ask(
    options: WaitOptions,
    input: (request: RequestId) => NodeInput,
    onFed?: () => void,
  ): Promise<GoodAnswer> {
    this.#lastId += 1;
    const id = this.#lastId;
    let request: Request;
    try {
      request = new Request(this.#needs, id, options);
    } catch (error) {
      return Promise.reject(error);
    }
    this.#needs.open.set(id, request);
    this.#needs.pump.feed(input(id));
    onFed?.();
    return request.promise;
  }

  answer(id: RequestId, answer: Answer): void {
    const request = this.#needs.open.get(id);
    if (answer.kind === "error") request?.reject(answer.error);
    else request?.resolve(answer);
  }
}

export function expectRegistration(answer: GoodAnswer): Registration {
  if (answer.kind === "registration") return answer.registration;
  throw unexpected(answer);
}

export function expectFlag(answer: GoodAnswer): boolean {
  if (answer.kind === "flag") return answer.value;
  throw unexpected(answer);
}

function unexpected(answer: GoodAnswer): InvariantError {
  return new InvariantError(`the answer to this request is not of kind ${answer.kind}`);
}
