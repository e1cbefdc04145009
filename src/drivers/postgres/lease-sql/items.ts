import { MAX_TOKEN } from "../../../lease/limits.ts";
import { grantFreeName, grantNewName, releaseUnwantedName } from "./uncontended.ts";

/** Only the first item about a name may skip the full rules, or it could overtake an earlier one. */
const FROM_ITEMS = `
      FROM (
        SELECT keys[slot] AS wanted, claim AS own_claim, value AS own_value,
          greatest(proposal, floor + 1) AS least_token, (ticket IS NOT NULL)::int AS queued, place
        FROM (
          SELECT DISTINCT ON (slot) *
          FROM ROWS FROM (
            jsonb_to_recordset(items) AS (slot int, claim bigint, value text, proposal bigint, ticket bigint, leave boolean)
          ) WITH ORDINALITY AS item (slot, claim, value, proposal, ticket, leave, place)
          ORDER BY slot, place
        ) AS earliest
        WHERE coalesce(ticket, 0) = 0 AND leave IS NOT false AND floor < ${MAX_TOKEN}
      ) AS item`;

export const ITEMS_FUNCTION = `
-- Executes an "acquire", "release" or "read", and returns its reply. Only the items that have a rival need the full rules.
CREATE OR REPLACE FUNCTION rollcall_lease_run_items(
  space text, floor bigint, sweep_at_ms bigint, keys text[], kind text, session text, items jsonb
) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  results text[] := array_fill(NULL::text, ARRAY[jsonb_array_length(items)]);
  done_place int;
  granted bigint;
BEGIN
  IF kind = 'acquire' THEN
    FOR done_place, granted IN
      ${grantFreeName(FROM_ITEMS)}
      RETURNING place, token
    LOOP
      results[done_place] := '{"kind":"granted","token":' || granted::text || '}';
    END LOOP;
    IF array_position(results, NULL) IS NOT NULL THEN
      -- An INSERT returns only the table's columns, so the item is found again by its name.
      FOR done_place, granted IN
        WITH inserted AS (
        ${grantNewName(FROM_ITEMS)}
        RETURNING key, token
        )
        SELECT place, token${FROM_ITEMS}
        JOIN inserted ON key = wanted
      LOOP
        results[done_place] := '{"kind":"granted","token":' || granted::text || '}';
      END LOOP;
    END IF;
  ELSIF kind = 'release' THEN
    FOR done_place IN
      ${releaseUnwantedName(FROM_ITEMS)}
      RETURNING place
    LOOP
      results[done_place] := '{"next":null}';
    END LOOP;
  END IF;
  IF array_position(results, NULL) IS NOT NULL THEN
    results := (rollcall_lease_apply_rules(space, floor, sweep_at_ms, keys, kind, session, items, results)).results;
  END IF;
  kind := CASE kind WHEN 'acquire' THEN 'acquired' WHEN 'release' THEN 'released' ELSE kind END;
  RETURN '{"kind":"' || kind || '","items":[' || array_to_string(results, ',') || ']}';
END $$;
`;
