import { flowMessages } from "../../../src/wire/flow-messages.ts";
import { FLOW_FAMILY, isState, readFrame, readSegments } from "../../../src/wire/frame.ts";
import { readLink } from "../../../src/wire/link-header.ts";
import type { MultiServerNetwork } from "../../../tools/sim/cluster/multi-server-network.ts";

/** What a test needs to choose a frame. */
export interface SeenFrame {
  readonly from: string;
  readonly to: string;
  readonly subject: string;
  readonly bytes: number;
  readonly hasUserMessages: boolean;
  /** The kinds of its flow messages, such as `ackRequest`, `ack` and `missing`. */
  readonly flow: readonly string[];
  /** True if the frame contains this text, as it does a string in a user's message. */
  includes(text: string): boolean;
}

/** Loses the next frame that matches, or the next `count`. A test should check `lost`, or it passes without a loss. */
export function loseFrame(
  network: MultiServerNetwork,
  isChosen: (frame: SeenFrame) => boolean,
  count = 1,
): { readonly lost: readonly SeenFrame[]; stop(): void } {
  const lost: SeenFrame[] = [];
  const stop = network.lose(({ data, ...route }) => {
    const frame = { ...route, ...describe(data) };
    if (lost.length === count || !isChosen(frame)) return false;
    lost.push(frame);
    return true;
  });
  return { lost, stop };
}

function describe(data: Uint8Array) {
  const frame = readFrame(data);
  const segments = typeof frame === "string" ? [] : (readSegments(frame) ?? []);
  const flow = segments
    .filter(({ content, family }) => family === FLOW_FAMILY && readLink(content, 0) === undefined)
    .flatMap(({ content }) => flowMessages.decodeAll(content).map(({ kind }) => kind));
  return {
    bytes: data.length,
    hasUserMessages: segments.some(({ family }) => family !== FLOW_FAMILY && !isState(family)),
    flow,
    includes: (text: string) => Buffer.from(data).includes(text),
  };
}
