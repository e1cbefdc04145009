/** Maximum claims queued at one arbiter, over all names. Further claims get no reply, so their senders retry. */
export const MAX_WAITING_CLAIMS = 100_000;

/** A leaving node sends up to this many log positions as they are. A digest would save little, and may cost a round trip. */
export const MAX_POSITIONS_WITHOUT_DIGEST = 4;

/** Joining peers are told of lost nodes at most this often. Otherwise, in a deploy, every leave would cost n messages per joiner. */
export const LOST_NODE_NOTICE_MS = 100;

/** A peer that is not suspected gets at least this many round trips to reply, which is enough for one retry. */
export const ROUND_TRIPS_TO_TIMEOUT = 4;

/** The backoff of a claim is limited so that it is sent this often within `arbiterTimeoutMs`, if the round trip allows that. */
export const CLAIMS_PER_TIMEOUT = 5;

/** A command's reply normally takes one round trip to the process's node, and one from there to the arbiter. */
export const ROUND_TRIPS_PER_COMMAND = 2;

/** An arbiter reports claims as queued for at least this long while it waits for another node. */
export const MIN_QUEUED_MS = 600;

/** Maximum bytes of unanswered commands that are resent in one tick. The longest-waiting commands go first. */
export const MAX_RESEND_BYTES = 128 * 1024;

/**
 * Bytes that a command from another node counts against `limits.inboundBytes`, besides its name and metadata. It really uses a
 * quarter of that, because mailboxes may be full at the same time.
 */
export const REMOTE_COMMAND_BYTES = 4_096;

/** Registrations per requesting node that can still be withdrawn, and withdrawals that are kept for a node that is down. */
export const MAX_WITHDRAWABLE = 4_096;

/** Memory of one scope for the answers that other nodes may ask for again. Beyond this the oldest is forgotten. */
export const MAX_ANSWER_BYTES = 32 * 1024 * 1024;

/** Bytes that an answer counts against `MAX_ANSWER_BYTES`. It contains neither the name nor metadata. */
export const ANSWER_BYTES = 256;

/** Size of a peer's bitmap of finished requests, in words of 32 bits. A request that a million others have overtaken fails. */
export const MAX_FINISHED_WORDS = 32_768;

/** Maximum answers that one request acknowledges singly. The next requests acknowledge the rest. */
export const MAX_ACKS_PER_REQUEST = 16;

/** Down nodes beyond `MAX_DOWN_NODES` whose last request number is remembered, so that their commands do not run again. */
export const MAX_FORGOTTEN_NODES = 8_192;

/**
 * Number of down nodes for which answers, abandoned requests and completed registrations are remembered, in case the node
 * returns. Beyond this, the node that went down first is forgotten.
 */
export const MAX_DOWN_NODES = 64;

/** Maximum names in the lookup cache. A full cache is cleared. */
export const MAX_CACHED_LOOKUPS = 131_072;

/**
 * Maximum names remembered as held on a node that this node has not met. Beyond this the oldest is forgotten, and registering
 * that name may cause a clash.
 */
export const MAX_UNKNOWN_HOLDERS = 100_000;

/** Maximum commands queued for one name on one node. */
export const MAX_QUEUED_PER_NAME = 10_000;

/** A coordinator releases its promises and starts again after this many unanswered requests: 2.1 s at first, if nearby. */
export const MAX_PROMISE_REQUESTS = 3;

/**
 * Number of names whose recently ended registrations are remembered, in each of two generations. At 100,000 ends a second this
 * covers at least 40 ms. A node whose copy of a log lags further may briefly show an ended registration.
 */
export const MAX_RECENT_ENDS = 4_096;

/** Ended registrations remembered per name: one for each of the nodes that held the name last. */
export const MAX_RECENT_ENDS_PER_NAME = 4;

/**
 * Maximum clashes that a node remembers having reported, and maximum verdicts on its own names that it keeps for unreachable
 * nodes. Beyond this the oldest is forgotten, so some watchers miss that clash or see it twice.
 */
export const MAX_REMEMBERED_CLASHES = 4_096;
