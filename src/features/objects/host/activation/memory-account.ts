import type { Evictable, LruList } from "../../eviction/lru-list.ts";
import type { ObjectMemory } from "../../eviction/object-memory.ts";
import { textOfKey } from "../../shards.ts";
import type { ObjectId } from "../../store.ts";
import { isForOnStop, type Turn } from "../../turn.ts";
import type { ActivationHost } from "./activation-host.ts";

/** The memory of an idle object besides its key and state, as the benchmark `object-memory-1k` measures it. */
export const OBJECT_BYTES = 1_536;

type AccountHost = Pick<ActivationHost<unknown>, "cluster" | "definition" | "store">;

export interface AccountOwner extends Pick<Evictable, "evict" | "hasEntries" | "usedAtMs"> {
  /** Undefined if the object was never watched. */
  readonly waitingReads: { readonly size: number } | undefined;
  readonly state: { readonly isChanged: boolean; readonly isUntouched: boolean; readonly wasViewed: boolean };
  /** Called when queued calls may run again. */
  resume(): void;
}

/** Tracks the memory that one activation counts against `limits.objectBytes`. */
export class MemoryAccount implements Evictable {
  older: Evictable | undefined;
  newer: Evictable | undefined;
  list: LruList | undefined;
  bytes = 0;
  /** True if an object without a store stops to free its memory. */
  isEvicted = false;
  readonly hasOnStop: boolean;
  readonly #memory: ObjectMemory;
  readonly #owner: AccountOwner;
  readonly #type: string;
  readonly #isStored: boolean;
  readonly #fixedBytes: number;
  /** The part of `bytes` that saves will release, and the part of that held by waiting replies and effects. */
  #unsavedBytes = 0;
  #backlogBytes = 0;
  #phase: "open" | "stopping" | "evicted" | "closed" = "open";
  #hasAdmittedCall = false;
  /** Callback that resumes the object's queue. Set while queued calls are paused until saves release memory. */
  #resume: (() => void) | undefined;

  constructor(host: AccountHost, owner: AccountOwner, { key, type }: ObjectId) {
    const { memory } = host.cluster;
    const isStored = host.store !== undefined;
    this.hasOnStop = host.definition.onStop !== undefined;
    this.#memory = memory;
    this.#owner = owner;
    this.#type = type;
    this.#isStored = isStored;
    this.#fixedBytes = OBJECT_BYTES + 2 * textOfKey(key).length;
    if (isStored) memory.markUsed(this);
  }

  get hasEntries(): boolean {
    return this.#owner.hasEntries;
  }

  get usedAtMs(): number {
    return this.#owner.usedAtMs;
  }

  get mayRunOnStopSoon(): boolean {
    return this.hasOnStop && this.#isStored && this.#phase !== "closed" && this.#memory.isNearEviction;
  }

  get isPaused(): boolean {
    return this.#resume !== undefined;
  }

  markUsed(): void {
    if (this.#phase !== "open") return;
    if (!this.#owner.waitingReads?.size && this.isOnlyViewed)
      this.#memory.markViewed(this.#type, this, this.#isStored);
    else if (this.#isStored) this.#memory.markUsed(this);
    else this.list?.remove(this);
  }

  /** Without a store, an alarm or a remembered answer would be lost, so those count as changes. */
  get isOnlyViewed(): boolean {
    const owner = this.#owner;
    if (owner.waitingReads === undefined && !owner.state.wasViewed) return false;
    return (this.#isStored ? !owner.state.isChanged : owner.state.isUntouched) && !owner.hasEntries;
  }

  /** @param unsavedBytes earlier states, which are kept until the latest one is saved */
  resize(stateBytes: number, unsavedBytes: number): void {
    const unsaved = unsavedBytes + this.#backlogBytes;
    this.#add(this.#fixedBytes + stateBytes + unsaved - this.bytes, unsaved - this.#unsavedBytes);
  }

  /** Counts the memory of a reply or effect that is waiting for a save. */
  addBacklog(bytes: number): void {
    this.#backlogBytes += bytes;
    this.#add(bytes, bytes);
  }

  releaseBacklog(bytes: number): void {
    this.addBacklog(0 - bytes);
    // Effects that had to wait in the run queue release their memory only after the save, so resume paused calls here.
    if (this.#backlogBytes === 0 && this.isPaused) this.resume();
  }

  /** Objects with a store may always grow: others are evicted, or calls wait for saves. @throws LimitExceededError */
  checkGrowth(bytes: number): void {
    if (bytes > 0 && !this.#isStored) this.#memory.checkGrowth(bytes);
  }

  /** True if there is room for a state to stay unencoded after it has grown by these bytes. A store needs it encoded. */
  admitsUnencoded(bytes: number): boolean {
    return !this.#isStored && this.#memory.fitsStoreless("unencoded", bytes);
  }

  /**
   * Checks memory for the first call to an object without a state. In a burst, all starts find room before their first calls fill
   * it.
   */
  admitsFirstCall(): boolean {
    this.#hasAdmittedCall ||= this.#isStored || this.#memory.admitsStoreless("storelessStart", 0);
    return this.#hasAdmittedCall;
  }

  /** True if the next call may start. Otherwise the owner's `resume` is called later. */
  mayRun(next: Turn | undefined): boolean {
    if (!this.#isStored) return true;
    const isBehind = next?.isHeld === true || this.#backlogBytes > this.#memory.share("backlog");
    if (!isBehind && (!this.#memory.pausesCalls || (next !== undefined && isForOnStop(next)))) return true;
    this.#resume ??= () => {
      this.#resume = undefined;
      this.#owner.resume();
    };
    if (!isBehind) this.#memory.pause(this.#resume);
    return false;
  }

  /** Lets a paused queue check again whether its next call may start. */
  resume(): void {
    if (this.#resume === undefined) return;
    this.#memory.unpause(this.#resume);
    this.#resume();
  }

  evict(): boolean {
    if (!this.#owner.evict()) return false;
    if (this.#isStored || this.#phase !== "open") return true;
    this.#phase = "evicted";
    this.isEvicted = true;
    this.#memory.viewed.stopping.push(this);
    return true;
  }

  markStopping(): void {
    if (this.#phase !== "open") return;
    this.list?.remove(this);
    if (!this.#isStored) return;
    this.#phase = "stopping";
    this.#memory.stoppingBytes += this.bytes;
  }

  /** Records whether the running hook or call waits for a call of its own. It matters only while the object is stopping. */
  markWaiting(isWaiting: boolean): void {
    const { waitingStops } = this.#memory.starts;
    if (isWaiting && this.#phase === "stopping") waitingStops.add(this);
    else waitingStops.delete(this);
  }

  close(): void {
    if (this.#resume !== undefined) this.#memory.unpause(this.#resume);
    this.list?.remove(this);
    this.#memory.markStopped(this);
    // Negating 0 gives -0, a float. V8 would change the layout of every account for it, and discard their optimized code.
    this.#add(0 - this.bytes, 0 - this.#unsavedBytes);
    this.#phase = "closed";
  }

  #add(bytes: number, unsavedBytes: number): void {
    if (this.#phase === "closed") return;
    const memory = this.#memory;
    this.bytes += bytes;
    this.#unsavedBytes += unsavedBytes;
    memory.unsavedBytes += unsavedBytes;
    if (!this.#isStored) memory.storelessBytes += bytes;
    if (this.list !== undefined) this.list.bytes += bytes;
    if (this.#phase === "stopping") memory.stoppingBytes += bytes;
    memory.add(bytes);
  }
}
