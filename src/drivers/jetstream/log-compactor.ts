import { SNAPSHOT_PART_BYTES } from "../../lease/codec/limits.ts";
import type { JetstreamConnection } from "./connection.ts";
import { type JetstreamFailure, refusalOf, remedyFor, STORE_FAILED } from "./errors.ts";
import type { LogReader } from "./log-reader.ts";
import type { LogWarnings } from "./log-warnings.ts";
import { encodeSnapshot } from "./snapshot.ts";
import type { StreamSpec } from "./stream.ts";

interface LogCompactorOptions {
  readonly connection: JetstreamConnection;
  /** The author id of entries written on this connection. */
  readonly author: string;
  readonly plan: StreamSpec;
  readonly warnings: LogWarnings;
  /** True if this connection is in use and its log is believed to match what all other nodes have read. */
  isTrusted(): boolean;
  /** True if requests on this connection have gone unanswered for too long. */
  isHanging(): boolean;
}

/** Compacts the lease log over one connection: writes snapshots, and deletes the entries that they cover. */
export class LogCompactor {
  readonly #options: LogCompactorOptions;
  #isMakingRoom = false;

  constructor(options: LogCompactorOptions) {
    this.#options = options;
  }

  writeSnapshot(reader: LogReader): void {
    const { warnings, connection } = this.#options;
    const parts = this.#encode(reader);
    if (parts === undefined)
      warnings.warn(
        `There are too many leases for a snapshot. The lease log keeps growing. Use fewer strict names or less metadata, or raise max_payload and max_msg_size if they are below ${SNAPSHOT_PART_BYTES}.`,
      );
    for (const part of parts ?? []) connection.publish("part", part);
  }

  /**
   * Deletes the log before `at`. Any up-to-date node that sees a complete snapshot may do this. All delete the same range, so it
   * does not matter which is first. The last covered entry stays, so that a reader of later entries knows that none are missing.
   *
   * @returns the number of deleted messages
   */
  async truncate(at: number): Promise<number> {
    const { warnings, connection, isTrusted, plan } = this.#options;
    if (!isTrusted()) return 0;
    try {
      return await connection.purgeBefore(at);
    } catch (error) {
      const refusal = refusalOf(error);
      if (isTrusted())
        warnings.warn(
          `Cannot delete old entries of the lease log: ${refusal.description}. ${remedyFor(refusal, plan)}.`,
        );
      return 0;
    }
  }

  /**
   * Frees space when the stream is too full for a new snapshot. Deletes the entries that the latest snapshot covers, so readers
   * that still need them must start over. The freed space is used for a snapshot first.
   */
  async makeRoom(reader: LogReader, { code }: JetstreamFailure): Promise<void> {
    if (this.#isMakingRoom) return;
    this.#isMakingRoom = true;
    const { at } = reader.last;
    let deleted = reader.snapshotAt > 0 ? await this.truncate(reader.snapshotAt) : 0;
    if (deleted === 0 && code === STORE_FAILED && this.#isStuck(reader)) deleted = await this.truncate(at);
    this.#isMakingRoom = false;
    if (deleted > 0 && this.#options.isTrusted()) this.writeSnapshot(reader);
  }

  /**
   * True if a burst filled the stream for good before it had a snapshot, or the next one. After a while all nodes have read to
   * the end, so a snapshot can replace the log, if it fits. A node that starts reading in between treats the log as lost.
   */
  #isStuck(reader: LogReader): boolean {
    if (!Number.isFinite(reader.maxStreamBytes) || !this.#options.isHanging()) return false;
    const bytes = Buffer.concat(this.#encode(reader) ?? []).length;
    return bytes > 0 && bytes < reader.maxStreamBytes / 2;
  }

  #encode(reader: LogReader): readonly Uint8Array[] | undefined {
    const { author, connection } = this.#options;
    return encodeSnapshot(reader.snapshot(), author, connection.maxMessageBytes);
  }
}
