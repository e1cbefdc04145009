import type { ClusterNode, Pid } from "../../../src/index.ts";

export interface TrafficTarget {
  readonly pid: Pid;
  /** A name that the target process holds. */
  readonly name: string;
  /** A group that the target process belongs to. */
  readonly group: string;
  /** The pid of the sending process. */
  readonly from: Pid;
  /** The timeout for calls. */
  readonly callMs: number;
}

/**
 * The sender yields to the event loop after 1 to this many messages, so that some messages share a frame and others do
 * not.
 */
const MOST_IN_A_TURN = 37;
/** Whether this number is sent as a call. A call that arrives after its deadline is never handled. */
export const isCalled = (index: number): boolean => index % 5 === 3;
/** A prime that varies the batch lengths, so that batches start with different kinds of message. */
const STRIDE = 7_919;

/**
 * Sends consecutive numbers, rotating through five methods: to the pid, to the group, to the name, as a call, and to
 * the group on one node. Returns the number of calls that got a reply.
 */
export async function sendMixed(
  node: ClusterNode,
  to: TrafficTarget,
  first: number,
  count: number,
): Promise<number> {
  const calls: Promise<boolean>[] = [];
  const targetNode = node.nodes().find(({ id }) => to.pid.startsWith(`${id}/`))?.id;
  const { callMs, from } = to;
  let untilTurn = 0;
  for (let index = first; index < first + count; index += 1) {
    switch (index % 5) {
      case 0:
        node.send(to.pid, index, { from });
        break;
      case 1:
        node.groups.publish(to.group, index, { from });
        break;
      case 2:
        node.send({ name: to.name }, index, { from });
        break;
      case 3:
        calls.push(node.call(to.pid, index, { from, timeoutMs: callMs }).then(isAnswered, isRefused));
        break;
      case 4:
        node.groups.publish(to.group, index, {
          from,
          ...(targetNode === undefined ? {} : { only: targetNode }),
        });
        break;
    }
    untilTurn -= 1;
    if (untilTurn > 0) continue;
    untilTurn = 1 + ((index * STRIDE) % MOST_IN_A_TURN);
    await new Promise((resolve) => void setImmediate(resolve));
  }
  return (await Promise.all(calls)).filter((answered) => answered).length;
}

const isAnswered = (): boolean => true;
const isRefused = (): boolean => false;
