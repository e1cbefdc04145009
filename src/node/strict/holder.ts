import { type NodeId, nodeOfPid, type Pid } from "../../kernel/ids.ts";
import { MalformedError } from "../../kernel/malformed.ts";
import { showMeta, Value } from "../../kernel/value.ts";
import { ownerOf, type Vote } from "../../lease/requests.ts";
import { bytes, defineMessages, pid as pidField } from "../../wire/schema.ts";
import type { StrictHolder } from "./types.ts";

/** The value that lease servers store with a vote, so that a lookup can identify the holder. */
const votes = defineMessages({ holder: [1, { pid: pidField, meta: bytes }] });

export function encodeHolder(pid: Pid, meta: Value): Uint8Array {
  return votes.encode({ kind: "holder", pid, meta: meta.bytes });
}

/**
 * Decodes the holder that is stored in a vote.
 *
 * @throws MalformedError if the vote was not written by a Rollcall node
 */
export function readHolder(vote: Pick<Vote, "session" | "token" | "value">): StrictHolder {
  const [told] = votes.decodeAll(vote.value);
  if (told === undefined) throw new MalformedError("a vote that tells of no holder");
  if (nodeOfPid(told.pid) !== ownerOf(vote.session)) {
    throw new MalformedError(`a vote of ${ownerOf(vote.session)} for ${told.pid}`);
  }
  return makeHolder(told.pid, vote.token, Value.fromBytes(told.meta).kept());
}

export function makeHolder(pid: Pid, token: number, meta: Value): StrictHolder {
  const node: NodeId = nodeOfPid(pid);
  return showMeta({ pid, node, token: BigInt(token), meta: undefined }, meta);
}
