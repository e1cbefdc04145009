import { isKey } from "../../../features/objects/shards.ts";
import type { Key, KeyPage, KeyQuery } from "../../../features/objects/store.ts";
import { encodePrefixes } from "../../../features/objects/stores/id.ts";
import type { RequestTime } from "../../../features/objects/stores/request.ts";
import { tryParseJson } from "../../../kernel/text/json.ts";
import { RedisFailure } from "./failure.ts";
import { listOf } from "./replies.ts";
import { type Commands, LIST, runScript } from "./script.ts";

/** Limits on the scans for one page, and on the keys that each looks at. A scan blocks the server for about a millisecond. */
const MAX_SCANS = 16;
const MAX_COUNT = 2_000;
/** `COUNT` is only a hint. This many keys beyond the page travel in the cursor; with more, the scan is repeated in smaller steps. */
const MAX_SPARE_KEYS = 4;

/** `scan` is empty once the scan is complete. `server` is the run id of the server whose cursor it is. */
type Cursor = readonly [scan: string, server: string, spare: readonly Key[]];

/** @param prefix of all Redis keys of the type */
export async function listKeys(
  commands: Commands,
  request: RequestTime,
  prefix: string,
  query: KeyQuery,
): Promise<KeyPage> {
  let [scan, server, spare] = cursorOf(query.after);
  const keys = [...spare];
  const names = [`${prefix}state:`, `${prefix}alarms:`];
  let count = query.limit;
  for (let scans = 0; scans < MAX_SCANS && scan !== "" && keys.length < query.limit; scans += 1) {
    const args = [scan, count, ...encodePrefixes(query.prefix)];
    const [next = "", runId = "", ...texts] = listOf(
      await runScript(commands, request, LIST, names, args),
    ).map(String);
    if (scan !== "0" && runId !== server)
      throw new RedisFailure(
        "The listing cannot continue, because Redis has restarted or failed over. Start it again.",
      );
    const room = query.limit - keys.length;
    if (texts.length > room + MAX_SPARE_KEYS && count > 1) {
      count = Math.max(1, Math.floor((count * room) / texts.length / 2));
      continue;
    }
    // A name that is no key belongs to a type whose own name contains "}:state:".
    keys.push(...texts.map(tryParseJson).filter(isKey));
    [scan, server] = [next === "0" ? "" : next, runId];
    if (texts.length < room / 2) count = Math.min(4 * count, MAX_COUNT);
  }
  spare = keys.splice(query.limit);
  return {
    keys,
    next: scan === "" && spare.length === 0 ? undefined : JSON.stringify([scan, server, spare]),
  };
}

function cursorOf(after: string | undefined): Cursor {
  const cursor = after === undefined ? ["0", "", []] : tryParseJson(after);
  if (Array.isArray(cursor) && /^\d*$/.test(cursor[0]) && Array.isArray(cursor[2]))
    return cursor as unknown as Cursor;
  throw new RedisFailure("`after` is not from a listing of this store.");
}
