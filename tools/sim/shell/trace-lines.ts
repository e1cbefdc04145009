import { nameOfNode, nodeOfPid, type Pid } from "../../../src/kernel/ids.ts";
import { MalformedError } from "../../../src/kernel/malformed.ts";
import { clusterMessages } from "../../../src/machine/protocol.ts";
import type { ObservedFrame } from "../../../src/testing/memory-bus.ts";
import {
  type RawSegment,
  REPEATED_FAMILY,
  RepeatedReader,
  readFrame,
  readSegments,
  STATE_FAMILY,
} from "../../../src/wire/frame.ts";
import { preludes, userMessages } from "../../../src/wire/message-wire.ts";
import { ownMessage, readPayload } from "../../../src/wire/payload.ts";
import { type Tracer, traceMessages } from "../machine/trace-lines.ts";
import type { Plan } from "../plan.ts";
import { isSaid } from "./said.ts";

const PID = /^[^@\s]+@[0-9a-z]{17}\/\d+$/;

/** Turns node events and network frames into readable trace lines. */
export class Teller {
  readonly #tell: Tracer;
  readonly #nowMs: () => number;
  /** The names, groups and topics that a trace line can be tagged with, besides pids. */
  readonly #known: ReadonlySet<string>;

  constructor(plan: Plan, tell: Tracer, nowMs: () => number) {
    this.#tell = tell;
    this.#nowMs = nowMs;
    this.#known = new Set(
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
  line(who: string, what: string, kind: string): void {
    const isProcess = PID.test(who);
    const about = what.split(/[\s:,;"'{}[\]()]+/).filter((word) => this.#known.has(word) || PID.test(word));
    this.#tell({
      atMs: this.#nowMs(),
      place: placeOf(isProcess ? nameOfNode(nodeOfPid(who as Pid)) : who),
      kind,
      text: isProcess ? `${who} ${what}` : what,
      about: isProcess ? [who, ...about] : about,
    });
  }

  frame({ from, to, isLost, data }: ObservedFrame): void {
    const common = {
      atMs: this.#nowMs(),
      place: placeOf(to),
      from: placeOf(from),
      kind: isLost ? "lost" : "receive",
    } as const;
    const line = (text: string, about: readonly string[]): void => this.#tell({ ...common, text, about });
    const frame = readFrame(data);
    const segments = typeof frame === "string" ? undefined : readSegments(frame.body);
    for (const segment of segments ?? []) {
      if (segment.family === STATE_FAMILY) traceMessages(clusterMessages.decodeAll(segment.content), line);
      else tellTalk(segment, line);
    }
  }
}

/** Traces the application messages in a frame segment, each with its sequence number. */
function tellTalk(segment: RawSegment, line: (text: string, about: readonly string[]) => void): void {
  if (segment.family !== REPEATED_FAMILY) {
    for (const message of userMessages.decodeAll(segment.content)) {
      const { payload = undefined } = "payload" in message ? message : {};
      tellSaid(message.kind, payload, line);
    }
    return;
  }
  const repeated = RepeatedReader.create(segment.content);
  const [prelude] = repeated === undefined ? [] : preludes.decodeAll(repeated.prelude);
  while (prelude !== undefined && repeated?.next() === true) {
    const what = prelude.kind === "group" ? `publish ${prelude.group}` : prelude.kind;
    tellSaid(what, segment.content.subarray(repeated.start, repeated.end), line);
  }
}

function tellSaid(
  what: string,
  payload: Uint8Array | undefined,
  line: (text: string, about: readonly string[]) => void,
): void {
  const said = payload === undefined ? undefined : readSaid(payload);
  if (!isSaid(said)) line(what, []);
  else line(`${what}: ${said.number} of ${said.from}`, [said.from]);
}

/** Decodes a payload for the trace, or returns undefined. Reporting malformed payloads is left to the invariant checks. */
function readSaid(payload: Uint8Array): unknown {
  try {
    return ownMessage(readPayload(payload, 0, payload.length));
  } catch (error) {
    if (error instanceof MalformedError) return undefined;
    throw error;
  }
}

/** The slot number in a node's name, or -1 if this is not a node's name. */
function placeOf(name: string): number {
  const place = /^n(\d+)$/.exec(name)?.[1];
  return place === undefined ? -1 : Number(place);
}
