/** Size of each part of a snapshot. Well below the default NATS payload limit of 1 MiB. */
export const SNAPSHOT_PART_BYTES = 262_144;

/** Maximum number of parts in one snapshot: 1 GiB. */
export const MAX_SNAPSHOT_PARTS = 4_096;

/** Maximum number of incomplete snapshots that a reader assembles at once. The least recently updated one is dropped. */
export const MAX_PARTIAL_SNAPSHOTS = 4;

/**
 * How many past log digests a node keeps (128 KiB) to check that other nodes have read the same log. A node that lags further
 * behind is not checked by this node, but still runs its own check.
 */
export const MARK_HISTORY_SIZE = 16_384;

/** The highest valid epoch or entry count. Higher values are rejected, because they would leave no room to keep counting. */
export const MAX_MARK = 2 ** 52;
