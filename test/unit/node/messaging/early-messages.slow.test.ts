import { describe, expect, test } from "vitest";
import { makeIncarnation, makeNodeId, type NodeId } from "../../../../src/kernel/ids.ts";
import { EarlyMessages } from "../../../../src/node/messaging/early-messages.ts";
import { Deadlines } from "../../../../src/runtime/scheduling/deadlines.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";
import { REPEATED_FAMILY, USER_FAMILY } from "../../../../src/wire/frame.ts";

const MIB = 1024 * 1024;

function nodeOf(index: number): NodeId {
  return makeNodeId(`stranger-${index}`, makeIncarnation(1_700_000_000_000, [1, index]));
}

class EarlyMessagesFixture {
  readonly clock = new VirtualClock();
  readonly deadlines = new Deadlines(this.clock);
  readonly early: EarlyMessages;
  readonly gaps: NodeId[] = [];
  dropped = 0;

  constructor() {
    this.early = new EarlyMessages({
      deadlines: this.deadlines,
      onDropped: (segments) => {
        this.dropped += segments;
      },
      onGap: (node) => this.gaps.push(node),
    });
  }

  keep(node: NodeId, bytes: number): void {
    this.early.add(node, { family: USER_FAMILY, content: new Uint8Array(bytes) });
  }
}

describe("early messages", () => {
  test("messages buffered during a handshake are delivered once and in order, unless they have expired", () => {
    const { clock, early, deadlines } = new EarlyMessagesFixture();
    const [node, silent] = [nodeOf(1), nodeOf(2)];
    for (const byte of [1, 2, 3]) early.add(node, { family: USER_FAMILY, content: new Uint8Array([byte]) });
    early.add(silent, { family: USER_FAMILY, content: new Uint8Array([4]) });
    expect(early.take(node).map(({ content }) => content[0])).toEqual([1, 2, 3]);
    expect(early.take(node)).toEqual([]);
    clock.advanceBy(5_001);
    expect(early.take(silent)).toEqual([]);
    expect(deadlines.size).toBe(0);
  });

  test("expired sends give a gap, and expired calls do not", () => {
    const { clock, early, gaps } = new EarlyMessagesFixture();
    early.add(nodeOf(1), { family: REPEATED_FAMILY, content: new Uint8Array(1) });
    early.add(nodeOf(2), { family: USER_FAMILY, content: new Uint8Array(1) });
    clock.advanceBy(5_001);
    expect(gaps).toEqual([nodeOf(1)]);
  });

  test("sends that find the buffer full give one gap when their node is up", () => {
    const { early, gaps } = new EarlyMessagesFixture();
    const segment = { family: REPEATED_FAMILY, content: new Uint8Array(12 * MIB) };
    for (let count = 0; count < 4; count += 1) early.add(nodeOf(1), segment);
    expect(gaps).toEqual([]);
    expect(early.take(nodeOf(1))).toHaveLength(2);
    expect(gaps).toEqual([nodeOf(1)]);
  });

  test.each([0, 1, 1_000])(
    "messages buffered during a handshake use bounded memory (%i-byte messages)",
    (bytes) => {
      const fixture = new EarlyMessagesFixture();
      const offered = 200_000;
      for (let index = 0; index < offered; index += 1) fixture.keep(nodeOf(index % 1_000), bytes);
      let kept = 0;
      for (let index = 0; index < 1_000; index += 1) kept += fixture.early.take(nodeOf(index)).length;
      expect(kept + fixture.dropped).toBe(offered);
      // Each Uint8Array has about 200 bytes of overhead.
      expect(kept * (bytes + 200)).toBeLessThan(32 * MIB);
      expect(kept).toBeGreaterThan(5_000);
      // Delivering the buffered messages has freed their space.
      fixture.keep(nodeOf(1), bytes);
      expect(fixture.early.take(nodeOf(1)).length).toBe(1);
    },
  );
});
