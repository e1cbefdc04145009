import type { ReadableStream as NodeWebStream } from "node:stream/web";
import type { Pid } from "../../kernel/ids.ts";
import type { Address } from "../../node/types.ts";
import type { Process, SpawnOptions, WaitingOptions, WatchIterator } from "../../runtime/types.ts";

/** A type-level marker for the items of a stream. It does not exist at run time. */
export declare const YIELDS: unique symbol;

/** The pid of a stream. Its type tells `streams.read` what the items are. */
export type StreamPid<T = unknown> = Pid & { readonly [YIELDS]?: readonly T[] };

/** A process that offers the items of a source to readers on any node. */
export interface Stream<T = unknown> extends Process {
  /** The address of the stream, valid on every node. */
  readonly pid: StreamPid<T>;
}

/** Anything that `for await` accepts, such as a generator, an array, or a Node.js or web stream. */
export type StreamItems<T> =
  | AsyncIterable<T>
  | Iterable<T | PromiseLike<T>>
  | ReadableStream<T>
  | NodeWebStream<T>;

/** The items, or a function that returns them. Its `signal` aborts when the stream is cancelled or exits. */
export type StreamSource<T> =
  | StreamItems<T>
  | ((context: { readonly signal: AbortSignal }) => StreamItems<T> | PromiseLike<StreamItems<T>>);

/** The options of `streams.spawn`. */
export interface StreamOptions {
  /**
   * How long the stream stays without a reader, or `Infinity`. It waits at least 30 s for its first one. Default: 0.
   * A browser's `EventSource` stops resuming after a 502, so a load balancer must skip a server that is stopping.
   */
  readonly lingerMs?: number | undefined;
  /** How many bytes of its latest items the stream keeps. It always keeps one item. Each counts 32 bytes more. Default: 1 MiB. */
  readonly bufferBytes?: number | undefined;
  /** As for `node.spawn`. Use it to end an endless stream when the node drains, also if it starts during the drain. */
  readonly onNotice?: SpawnOptions["onNotice"];
}

/** The options of `streams.read`. */
export interface StreamReadOptions {
  /** How many items to skip. Default: 0. */
  readonly start?: number | undefined;
  /** Aborting this signal makes the loop throw the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

/** Streams that any node can find, read and resume. */
export interface Streams {
  /**
   * Starts a stream, which reads its source at once. Each item is copied like a message. The source waits while the buffer is full.
   * Only a web stream's bytes and the chunks of a Node.js stream outside object mode are cut to fit. Above `limits.streamBytes`,
   * a stream keeps one item and what its current readers need. A drain waits `limits.callMs` for a closed source's cleanup.
   * It does not wait for a source whose buffer is full, if the stream has no reader.
   * If a source needs another node's services or singletons, drain the source's node first.
   *
   * @throws InvalidArgumentError
   * @throws LimitExceededError over `limits.processes`
   */
  spawn<T>(source: StreamSource<T>, options?: StreamOptions): Stream<T>;

  /**
   * Returns an iterator that gives each item once and in order, and ends normally only if the source did. It does nothing before its
   * first `next()`, and continues through an outage of up to 10 s.
   *
   * @throws StreamFailedError in the loop, if the source threw or was cancelled, or the item at `start` is gone
   * @throws NoSuchNameError, NoSuchProcessError in the loop, if there is no such stream, or it has exited
   * @throws NodeDownError in the loop, if the stream's node has left, or stays down
   * @throws InvalidArgumentError, also in the loop if the process is not a stream
   * @throws BusClosedError in the loop, if this node stops
   */
  read<T = unknown>(
    address: Stream<T> | StreamPid<T> | Address,
    options?: StreamReadOptions,
  ): WatchIterator<T>;

  /**
   * Closes a stream's source. Its items stay readable. Resolves with false if the source had ended, or there is no such stream.
   *
   * @throws TimeoutError after `limits.callMs`, unless `timeoutMs` is set
   * @throws NodeDownError if the stream's node is unreachable, so that the source may still run. A name disappears with its node
   * @throws InvalidArgumentError, also if the process is not a stream
   */
  cancel(address: Address, options?: WaitingOptions): Promise<boolean>;
}

/** The streams that run on a node. */
export interface StreamStats {
  /** The streams that have not exited. */
  readonly open: number;
  /** Their current readers, on any node. */
  readonly readers: number;
  /** The current usage of `limits.streamBytes`. */
  readonly bytes: number;
  /** How many items their sources have yielded since the node's start. */
  readonly items: number;
  /** How many sources have thrown, or yielded an item that cannot be sent. */
  readonly failed: number;
  /** The calls with which this node's readers wait for items. They count against `limits.pendingCalls`. */
  readonly pulls: number;
}
