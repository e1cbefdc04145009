import { isCommand, type NodeId } from "../../kernel/ids.ts";
import { type Finding, fail, warn } from "./finding.ts";

export const SECRET_REMEDY =
  'Use the same ROLLCALL_SECRET for all nodes. See "Changing the secret" in docs/options.md.';

/** The most nodes that a finding names, and the most commands. */
const MAX_NAMED = 5;

/** Names those who have another secret. A command is only a warning, because it has no say in whether nodes start. */
export class SecretCheck {
  readonly #nodes = new Set<NodeId>();
  readonly #commands = new Set<NodeId>();

  heard(sender: NodeId): void {
    const senders = isCommand(sender) ? this.#commands : this.#nodes;
    if (senders.size < MAX_NAMED) senders.add(sender);
  }

  /** Returns true if the log line reports what this check has heard. */
  takesLog({ cause }: Readonly<Record<string, unknown>>): boolean {
    return cause === "mac";
  }

  finish(): readonly Finding[] {
    const findings: Finding[] = [];
    if (this.#nodes.size > 0) findings.push(fail("secret", describe("nodes", this.#nodes), SECRET_REMEDY));
    if (this.#commands.size > 0) {
      const remedy = "Nodes ignore them. Stop them, or start them with the nodes' ROLLCALL_SECRET.";
      findings.push(warn("secret", describe("rollcall commands", this.#commands), remedy));
    }
    return findings;
  }
}

function describe(kind: string, senders: ReadonlySet<NodeId>): string {
  return `These ${kind} have another secret, or only one side has a secret: ${[...senders].join(", ")}`;
}
