import { CallFailedError, LimitExceededError } from "../../kernel/errors/errors.ts";
import type { NodeId, Pid } from "../../kernel/ids.ts";
import { asInternal } from "../../kernel/internal-symbols.ts";
import { MAX_TIMER_MS, monotonicNow, pause } from "../../kernel/time/clock.ts";
import { Envelope } from "../../kernel/values/value.ts";
import { isLostCall } from "../../runtime/calls/lost-calls.ts";
import type { LocalProcess } from "../../runtime/processes/process.ts";
import type { WaitingOptions } from "../../runtime/types.ts";
import { checkSpawnOptions } from "../arguments.ts";
import { type NodeCore, spawnProcess } from "../core.ts";

/** Small enough that calls and heartbeats pass between the pieces. */
const PIECE_BYTES = 131_072;
const CONCURRENT_PIECES = 4;
const RETRY_MS = 100;
/** Each side gives up when the other has made no progress for this long. */
const IDLE_MS = 60_000;

/** Stands in for a state that does not fit in a message. `source` answers an offset with the piece there, and exits at any other message. */
export type LargeState = { readonly source: Pid; readonly bytes: number; readonly pieceBytes: number };

export function pieceBytesOf({ message, outbox }: NodeCore): number {
  return Math.min(PIECE_BYTES, message.bytes, Math.floor(outbox.maxBodyBytes / 2));
}

/** Serves a state in pieces, until `process` is ended or the reader's node is down or has stopped reading. */
export function serveLargeState(core: NodeCore, state: Uint8Array, reader: NodeId) {
  const { clock, limits, machine, outbox } = core;
  const pieceBytes = pieceBytesOf(core);
  let askedAtMs = monotonicNow(clock);
  const serve = async (offset: unknown): Promise<unknown> => {
    if (typeof offset !== "number") return process.exit();
    askedAtMs = monotonicNow(clock);
    const piece = state.subarray(offset, offset + pieceBytes);
    await outbox.room.take(reader, piece.length, () => process.alive);
    return new Envelope(piece);
  };
  const settings = checkSpawnOptions(serve, asInternal({ onNotice() {} }), limits.mailbox);
  const process: LocalProcess = spawnProcess(core, { ...settings, describe: "internal" });
  const checkReader = (): void => {
    const idleMs = monotonicNow(clock) - Math.max(askedAtMs, outbox.flow.advancedAtMs(reader));
    if (idleMs >= IDLE_MS || !machine.isUp(reader)) process.exit();
    else void pause(clock, RETRY_MS, process.signal).then(() => process.alive && checkReader());
  };
  checkReader();
  return { process, large: { source: process.pid, bytes: state.length, pieceBytes } satisfies LargeState };
}

/** @throws the error of a call, as when the source has exited or its node is down */
export async function fetchLargeState(
  { clock }: NodeCore,
  { bytes, pieceBytes, source }: LargeState,
  caller: { call(pid: Pid, message: unknown, options: WaitingOptions): Promise<unknown> },
): Promise<Uint8Array> {
  const state = new Uint8Array(bytes);
  const fetchPieces = async (_: unknown, first: number): Promise<void> => {
    for (let offset = first * pieceBytes, waitedMs = 0; offset < bytes; ) {
      try {
        // A piece may queue behind any number of other states.
        state.set((await caller.call(source, offset, { timeoutMs: MAX_TIMER_MS })) as Uint8Array, offset);
        offset += CONCURRENT_PIECES * pieceBytes;
        waitedMs = 0;
      } catch (error) {
        // The source's handler fails only if its outbox has no room for the piece.
        const isFull = error instanceof LimitExceededError || error instanceof CallFailedError;
        if (waitedMs >= IDLE_MS || !(isFull || isLostCall(error))) throw error;
        await pause(clock, RETRY_MS);
        waitedMs += RETRY_MS;
      }
    }
  };
  await Promise.all(Array.from({ length: CONCURRENT_PIECES }, fetchPieces));
  return state;
}
