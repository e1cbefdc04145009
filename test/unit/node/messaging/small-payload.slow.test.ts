import { describe, expect, test } from "vitest";
import { makeIncarnation, makeNodeId, type NodeId } from "../../../../src/kernel/ids.ts";
import { PieceAssembler } from "../../../../src/machine/piece-assembler.ts";
import { clusterMessages } from "../../../../src/machine/protocol.ts";
import { MAX_SPLIT_MESSAGE_BYTES, type Piece } from "../../../../src/wire/pieces.ts";
import { Shells } from "../../../support/clusters/shells.ts";

describe("a bus whose payload limit shrinks", () => {
  test("large log entries replicate without repeated resends while the bus payload limit shrinks", async () => {
    const shells = new Shells("less and less");
    const limits = { metadataBytes: 1_048_576 };
    const a = await shells.start("a", { limits });
    const b = await shells.start("b", { limits });
    for (const [index, bytes] of [1_048_576, 65_536, 4_096, 2_048].entries()) {
      shells.network.maxPayload = bytes;
      const meta = "m".repeat(50_000 * (index + 1));
      await shells.until(a.names.register(`own ${index}`, a.spawn(), { meta }));
      await shells.until(b.names.register(`asked for ${index}`, a.spawn(), { meta }));
      const newcomer = await shells.start(`newcomer ${index}`.replace(" ", "-"), { limits });
      await shells.until(a.settled());
      for (const node of [b, newcomer]) expect(node.names.count()).toBe(2 * (index + 1));
      expect(newcomer.names.whereis(`own ${index}`)?.meta).toBe(meta);
    }
    const asked = () =>
      (b.stats().cluster["tables.gaps"] ?? 0) + (b.stats().cluster["tables.snapshots"] ?? 0);
    const before = asked();
    await shells.run(10_000);
    expect(asked()).toBe(before);
    expect(shells.log.filter(({ level }) => level === "warn" || level === "error")).toEqual([]);
  });

  test("a large log entry replicates even if the connection drops between its fragments", async () => {
    const shells = new Shells("in the middle");
    const [a, b] = await shells.startAll("a", "b");
    shells.network.maxPayload = 2_048;
    for (let round = 0; round < 20; round += 1) {
      const meta = `${round}`.repeat(3_000);
      a.groups.join("group", a.spawn(), { meta });
      await shells.run(round / 10);
      shells.network.disconnect(round % 2 === 0 ? "a" : "b");
      await shells.run(100);
      shells.network.reconnect(round % 2 === 0 ? "a" : "b");
    }
    await shells.until(a.settled({ timeoutMs: 60_000 }));
    expect(b.groups.members("group").map(({ meta }) => meta)).toEqual(
      a.groups.members("group").map(({ meta }) => meta),
    );
  });

  test("a tiny bus payload limit logs a warning, and makes new nodes fail to start", async () => {
    const shells = new Shells("next to nothing");
    const a = await shells.start("a");
    shells.network.maxPayload = 300;
    await shells.until(a.names.register("x", a.spawn()));
    await shells.run(100);
    const warnings = shells.log.filter(({ level }) => level === "warn").map(({ message }) => message);
    expect(warnings).toEqual([expect.stringContaining("Raise max_payload")]);
    await expect(shells.start("b")).rejects.toThrow(/up to 300 bytes.* needs at least 2048/);
  });
});

describe("message fragments", () => {
  const node = (name: string): NodeId => makeNodeId(name, makeIncarnation(1, [0, 1]));
  const piece = (index: number, count: number, content: Uint8Array, message = 1): Piece => ({
    kind: "piece",
    ...{ message, index, count, content },
  });
  const settled = { kind: "settled", request: 7 } as const;
  const [first, second] = [
    clusterMessages.encode(settled).slice(0, 1),
    clusterMessages.encode(settled).slice(1),
  ];

  test("message fragments are reassembled per sender, and only when none is missing", () => {
    const table = new PieceAssembler();
    const [a, b] = [node("a"), node("b")];
    expect(table.take(a, piece(0, 2, first))).toEqual([]);
    expect(table.take(b, piece(1, 2, second))).toEqual([]);
    expect(table.take(a, piece(1, 2, second, 2))).toEqual([]);
    expect(table.take(a, piece(1, 2, second))).toEqual([settled]);
    expect(table.take(a, piece(1, 2, second))).toEqual([]);
    expect(table.counts).toEqual({ unfinished: 0, bytes: 0, malformed: 0 });
  });

  test("message fragments that reassemble into garbage or into another fragment are dropped", () => {
    const table = new PieceAssembler();
    expect(table.take(node("a"), piece(0, 1, Uint8Array.of(0xc1)))).toEqual([]);
    expect(table.counts).toMatchObject({ malformed: 1 });
    const nested = clusterMessages.encode(piece(0, 1, clusterMessages.encode(settled)));
    expect(table.take(node("a"), piece(0, 1, nested))).toEqual([]);
  });

  test("fragments of an incomplete message are discarded when the next message begins", () => {
    const table = new PieceAssembler();
    table.take(node("a"), piece(0, 2, first, 1));
    table.take(node("a"), piece(0, 2, first, 2));
    expect(table.take(node("a"), piece(1, 2, second, 2))).toEqual([settled]);
    expect(table.counts["bytes"]).toBe(0);
  });

  test("fragments of incomplete messages use bounded memory", () => {
    const table = new PieceAssembler();
    const content = new Uint8Array(MAX_SPLIT_MESSAGE_BYTES / 16);
    for (let index = 0; index < 40; index += 1) table.take(node("long"), piece(index, 1_000, content));
    for (let sender = 0; sender < 20; sender += 1) table.take(node(`n${sender}`), piece(0, 2, content));
    expect(table.counts["bytes"]).toBeGreaterThan(MAX_SPLIT_MESSAGE_BYTES);
    expect(table.counts["bytes"]).toBeLessThanOrEqual(2 * MAX_SPLIT_MESSAGE_BYTES);
  });
});
