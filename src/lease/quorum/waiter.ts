import { Acquisition } from "./acquisition.ts";
import type { Refusal } from "./types.ts";

/** An acquisition with `wait`, whose timeout names the holder's node. */
export class Waiter extends Acquisition {
  /** By server, the owner of the vote in its last reply. This node's waiters for a name share it, because most rarely poll. */
  readonly owners: (string | undefined)[] = ownersOf(this.port.waiters.first(this.name)) ?? [];

  /** This node if it holds the name, or else the other node that a majority last reported. */
  get holder(): string | undefined {
    const { core, held } = this.port;
    if (held.get(this.name) !== undefined) return core.owner;
    const others = this.owners.filter((owner) => owner !== core.owner);
    return others.find((owner) => others.filter((other) => other === owner).length >= core.majority);
  }

  protected override refuse(refusal: Refusal): void {
    const heldOn = this.holder;
    this.cancel();
    this.port.core.emit({ kind: "refused", command: this.id, refusal, heldOn });
  }
}

export function ownersOf(command: object | undefined): (string | undefined)[] | undefined {
  return command instanceof Waiter ? command.owners : undefined;
}
