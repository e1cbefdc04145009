import { tryParseJson } from "../../kernel/text/json.ts";
import { looseFields } from "../../kernel/validation/unknown-fields.ts";
import type { NatsServerInfo } from "./client.ts";

/** Each NATS server answers on this subject with the connections of the asking client's account. */
export const CONNECTIONS_SUBJECT = "$SYS.REQ.ACCOUNT.PING.CONNZ";

export const QUERY_REFUSED = `NATS does not allow this user to publish to ${CONNECTIONS_SUBJECT}. Without that permission, a killed node that was alone on its NATS server is noticed only after busGraceMs.`;

/** Asks for the connections that subscribe to `subject`. Every server whose name contains `serverName` replies. */
export function encodeQuery(serverName: string, subject: string): Uint8Array {
  return Buffer.from(JSON.stringify({ server_name: serverName, filter_subject: subject, limit: 1 }));
}

/**
 * Returns the id of the server if its reply lists no connection. Other replies prove nothing, not even that the path works:
 * they may travel on the system account's route while the route of this account is down.
 *
 * Only this client's server and its NATS cluster count. A server looks the account up by name, and beyond a leaf connection that
 * name may belong to no account, or to another one with clients of its own. A reply does not show which kind of link it crossed.
 */
export function readAbsence(reply: Uint8Array, ownServer: NatsServerInfo): string | undefined {
  const { data, server } = looseFields<"data" | "server">(parseJson(reply));
  const { cluster, id } = looseFields<"cluster" | "id">(server);
  const isOwnCluster = id === ownServer.server_id || (cluster !== undefined && cluster === ownServer.cluster);
  const isAbsent = looseFields<"num_connections">(data).num_connections === 0;
  return isOwnCluster && isAbsent && typeof id === "string" ? id : undefined;
}

/** Returns the name in a `$SYS.ACCOUNT.*.DISCONNECT` advisory, `{ "client": { "name": … } }`, or undefined for anything else. */
export function readClientName(advisory: Uint8Array): string | undefined {
  const { name } = looseFields<"name">(looseFields<"client">(parseJson(advisory)).client);
  return typeof name === "string" && name !== "" ? name : undefined;
}

export function parseJson(data: Uint8Array): unknown {
  return tryParseJson(new TextDecoder().decode(data));
}
