import { type NodeId, nodeOfPid, type Pid, PRIVATE_SERIALS, serialOfPid } from "./ids.ts";

const MAX_CACHED_PIDS = 1_024;

interface ParsedPid {
  readonly node: NodeId;
  readonly serial: number;
}

/** Splits pids into their parts. It caches those of private processes, because a few hosts and instances get most calls. */
export class PidParser {
  readonly #cache = new Map<Pid, ParsedPid>();

  parse(pid: Pid): ParsedPid {
    const known = this.#cache.get(pid);
    if (known !== undefined) return known;
    const serial = serialOfPid(pid);
    if (serial <= PRIVATE_SERIALS) return { node: nodeOfPid(pid), serial };
    if (this.#cache.size === MAX_CACHED_PIDS) this.#cache.clear();
    // A copy, because V8 compares a slice of a string in C++, in each table that it is looked up in.
    const parsed = { node: Buffer.from(nodeOfPid(pid)).toString() as NodeId, serial };
    this.#cache.set(pid, parsed);
    return parsed;
  }
}
