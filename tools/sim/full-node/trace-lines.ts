import { controlMessages } from "../../../src/features/pubsub/bus/protocol.ts";
import { MalformedError } from "../../../src/kernel/errors/malformed.ts";
import { nameOfNode, nodeOfPid, type Pid } from "../../../src/kernel/ids.ts";
import { clusterMessages } from "../../../src/machine/protocol.ts";
import { flowMessages } from "../../../src/wire/flow-messages.ts";
import {
  FLOW_FAMILY,
  type RawSegment,
  REPEATED_FAMILY,
  RepeatedReader,
  readFrame,
  readSegments,
  STATE_FAMILY,
} from "../../../src/wire/frame.ts";
import { preludes, userMessages } from "../../../src/wire/message-wire.ts";
import { ownMessage, readPayload } from "../../../src/wire/payload.ts";
import type { ObservedFrame } from "../cluster/multi-server-network.ts";
import type { TestPlan } from "../plans/plan.ts";
import { type TraceLineListener, traceMessages } from "../state-machine/trace-lines.ts";
import { isNumberedMessage } from "./messaging/numbered-message.ts";

const PID_PATTERN = /^[^@\s]+@[0-9a-z]{17}\/\d+$/;

/** Turns node events and network frames into readable trace lines. */
export class NodeTraceWriter {
  readonly #onTraceLine: TraceLineListener;
  readonly #nowMs: () => number;
  /** The names, groups and topics that a trace line can be tagged with, besides pids. */
  readonly #namesGroupsAndTopicsInPlan: ReadonlySet<string>;

  constructor(plan: TestPlan, onTraceLine: TraceLineListener, nowMs: () => number) {
    this.#onTraceLine = onTraceLine;
    this.#nowMs = nowMs;
    this.#namesGroupsAndTopicsInPlan = new Set(
      plan.operations.flatMap((each) => [
        ...("name" in each ? [each.name] : []),
        ...("group" in each ? [each.group] : []),
        ...("topic" in each ? [each.topic] : []),
      ]),
    );
  }

  /**
   * @param source a node's name, a pid, or `world`
   * @param kind the `kind` of the `TraceLine`
   */
  writeTraceLine(source: string, what: string, kind: string): void {
    const isProcess = PID_PATTERN.test(source);
    const about = what
      .split(/[\s:,;"'{}[\]()]+/)
      .filter((word) => this.#namesGroupsAndTopicsInPlan.has(word) || PID_PATTERN.test(word));
    this.#onTraceLine({
      atMs: this.#nowMs(),
      diagramColumnIndex: parseIndexFromNodeName(isProcess ? nameOfNode(nodeOfPid(source as Pid)) : source),
      kind,
      text: isProcess ? `${source} ${what}` : what,
      mentionedNamesAndIds: isProcess ? [source, ...about] : about,
    });
  }

  traceFrame({ from, to, isLost, data }: ObservedFrame, isOfTopic: boolean): void {
    const common = {
      atMs: this.#nowMs(),
      diagramColumnIndex: parseIndexFromNodeName(to),
      senderNodeIndex: parseIndexFromNodeName(from),
      kind: isLost ? "lost" : "receive",
    } as const;
    const line = (text: string, mentionedNamesAndIds: readonly string[]): void =>
      this.#onTraceLine({ ...common, text, mentionedNamesAndIds });
    const frame = readFrame(data);
    const segments = typeof frame === "string" ? undefined : readSegments(frame);
    for (const segment of segments ?? []) {
      if (isOfTopic) traceTopicMessages(segment, line);
      else if (segment.family === STATE_FAMILY)
        traceMessages(clusterMessages.decodeAll(segment.content), line);
      else if (segment.family === FLOW_FAMILY) traceRequestsToResend(segment, line);
      else traceUserMessages(segment, line);
    }
  }
}

function traceRequestsToResend(
  { content }: RawSegment,
  line: (text: string, about: readonly string[]) => void,
): void {
  for (const message of flowMessages.decodeAll(content))
    if (message.kind === "missing") line(`missing the frames after ${message.has}`, []);
}

/** Traces the application messages in a frame segment, each with its sequence number. */
function traceUserMessages(
  segment: RawSegment,
  line: (text: string, about: readonly string[]) => void,
): void {
  if (segment.family !== REPEATED_FAMILY) {
    for (const message of userMessages.decodeAll(segment.content)) {
      const { payload = undefined } = "payload" in message ? message : {};
      traceUserMessage(message.kind, payload, line);
    }
    return;
  }
  const repeated = RepeatedReader.create(segment.content);
  const [prelude] = repeated === undefined ? [] : preludes.decodeAll(repeated.prelude);
  while (prelude !== undefined && repeated?.next() === true) {
    const what = prelude.kind === "group" ? `publish ${prelude.group}` : prelude.kind;
    traceUserMessage(what, segment.content.subarray(repeated.start, repeated.end), line);
  }
}

/** Traces a segment of `routing: "bus"`. */
function traceTopicMessages(
  { content, family }: RawSegment,
  line: (text: string, about: readonly string[]) => void,
): void {
  if (family === REPEATED_FAMILY) {
    const repeated = RepeatedReader.create(content);
    while (repeated?.next() === true)
      traceUserMessage("broadcast", content.subarray(repeated.start, repeated.end), line);
    return;
  }
  for (const message of controlMessages.decodeAll(content)) {
    if (!("group" in message)) {
      line("round" in message ? `${message.kind} ${message.round}` : message.kind, []);
      continue;
    }
    const topic = message.group.replace("presence:default:", "");
    const change = message.kind === "change" ? ` from ${message.before}, asks ${message.ask}` : "";
    line(`${message.kind} ${topic} ${message.version}${change}`, [topic]);
  }
}

function traceUserMessage(
  what: string,
  payload: Uint8Array | undefined,
  line: (text: string, about: readonly string[]) => void,
): void {
  const decoded = payload === undefined ? undefined : tryDecodePayload(payload);
  if (!isNumberedMessage(decoded)) line(what, []);
  else line(`${what}: ${decoded.number} of ${decoded.from}`, [decoded.from]);
}

/** Decodes a payload for the trace, or returns undefined. Reporting malformed payloads is left to the invariant checks. */
function tryDecodePayload(payload: Uint8Array): unknown {
  try {
    return ownMessage(readPayload(payload, 0, payload.length));
  } catch (error) {
    if (error instanceof MalformedError) return undefined;
    throw error;
  }
}

/** The index in a node's name, or -1 if this is not a node's name. */
function parseIndexFromNodeName(name: string): number {
  const digits = /^n(\d+)$/.exec(name)?.[1];
  return digits === undefined ? -1 : Number(digits);
}
