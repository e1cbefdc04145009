import { busOf } from "../../api/inside.ts";
import { CONNECTIONS_SUBJECT, QUERY_REFUSED } from "../../clients/nats/system-messages.ts";
import { messageOf } from "../../kernel/errors/errors.ts";
import { SeededRandom } from "../../kernel/random.ts";
import { waitAtMost } from "../../kernel/time/clock.ts";
import { realClock } from "../../kernel/time/real-clock.ts";
import type { Environment } from "../environment.ts";
import { oneOffName } from "../open-node.ts";
import { type Finding, ok, skipped, warn } from "./finding.ts";

const CHECK = "detection";
const REPLY_TIMEOUT_MS = 3_000;
const IF_SEVERAL = "If you run several NATS servers,";

const ANSWERED = ok(CHECK, "NATS tells nodes whether a peer is still connected to its server.");
const REFUSED = warn(
  CHECK,
  QUERY_REFUSED,
  `${IF_SEVERAL} add this subject to the user's publish permissions.`,
);
const UNANSWERED = warn(
  CHECK,
  `NATS does not answer on ${CONNECTIONS_SUBJECT}, so a killed node that was alone on its NATS server is noticed only after busGraceMs.`,
  `${IF_SEVERAL} give them a system account, and let no client subscribe to ">".`,
);

/** Asks the server about a subject that has no subscriber, as a node does when a peer seems to be gone. */
export async function checkServerQuery(environment: Environment, signal: AbortSignal): Promise<Finding> {
  let report: (finding: Finding) => void = () => {};
  const finding = new Promise<Finding>((resolve) => {
    report = resolve;
  });
  const clientName = oneOffName();
  try {
    const connection = await busOf(environment).connect({
      clientName,
      clock: realClock,
      random: new SeededRandom(clientName),
      signal,
      onMessage: () => {},
      onNoResponders: () => {},
      onAbsent: () => report(ANSWERED),
      onStatus: (status) => {
        if (status.kind === "warning" && status.message === QUERY_REFUSED) report(REFUSED);
      },
    });
    connection.queryServer?.(connection.serverName ?? "", "rollcall-doctor.unused");
    await waitAtMost(realClock, REPLY_TIMEOUT_MS, finding);
    await connection.close();
    report(UNANSWERED);
    return await finding;
  } catch (error) {
    return skipped(CHECK, `The check did not finish: ${messageOf(error)}`);
  }
}
