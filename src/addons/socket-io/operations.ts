import { decode } from "./codec.ts";

/** Socket.IO's types say string, but any value works. Only strings and numbers are announced. */
export type Room = string | number;
/** Socket counts by room; `null` stands for the namespace itself. A count of 0 keeps a room routed, and -1 removes it. A snapshot also says since when the server has had each room. */
export type RoomCounts = readonly (readonly [namespace: string, rooms: readonly RoomCount[]])[];
export type RoomCount = readonly [Room | null, sockets: number, sinceMs?: number];

/** The recipients of an operation. No rooms means every socket of the namespace. */
export type Target = Readonly<{ namespace: string; rooms: readonly Room[]; except: readonly Room[] }>;
export type PackedTarget = readonly [namespace: string, rooms: readonly Room[], except: readonly Room[]];
export type Flags = {
  readonly volatile?: boolean | undefined;
  readonly compress?: boolean | undefined;
  readonly timeout?: number | undefined;
};

/** It is its own target, so that reading one creates a single object. */
export type Emit = Target & { kind: "emit" | "emitWithAck"; id: number; flags: Flags; data: unknown[] };
export type CommandKind = "join" | "leave" | "disconnect";
export type Command = { kind: CommandKind; id: number; target: Target; argument: Room[] | boolean };
export type HandoverRequest = { kind: "release" | "export" | "adopt"; id: number; fields: unknown[] };

/** `id` numbers a sender's requests, emits and commands, or is 0. */
export type Operation = Readonly<
  | Emit
  | HandoverRequest
  | Command
  | { kind: "fetch"; id: number; target: Target }
  | { kind: "withheld"; id: number; target: Target; sender: string }
  | { kind: "serverEmit"; id: number; namespace: string; args: unknown[] }
  | { kind: "snapshot" | "rooms"; id: number; changedAtMs: number; counts: RoomCounts }
  | { kind: "joined"; id: number; rooms: Room[] }
  | { kind: "earlier"; id: number; startedAtMs: number }
  | { kind: "recent"; id: number; seenIds: Record<string, number> }
  | { kind: "reply" | "part"; id: number; value: unknown }
  | { kind: "ping" | "other"; id: number }
>;

export const packTarget = ({ namespace, rooms, except }: Target): PackedTarget => [namespace, rooms, except];
export const readTarget = ([namespace, rooms, except]: PackedTarget): Target => ({
  namespace,
  rooms,
  except,
});

/** On the wire, an operation is `[kind, id, ...fields]`. Later versions may add kinds, which are read as `other`, and fields. */
export function readOperation(line: string): Operation {
  const wire = decode<[kind: string, id: number, never, never, never]>(line);
  const [kind, id, first, second, third] = wire;
  if (kind === "emit" || kind === "emitWithAck")
    return { kind, id, namespace: first[0], rooms: first[1], except: first[2], flags: second, data: third };
  if (kind === "reply" || kind === "part") return { kind, id, value: first };
  if (kind === "snapshot" || kind === "rooms") return { kind, id, changedAtMs: first, counts: second };
  if (kind === "join" || kind === "leave" || kind === "disconnect")
    return { kind, id, target: readTarget(first), argument: second };
  if (kind === "fetch") return { kind, id, target: readTarget(first) };
  if (kind === "withheld") return { kind, id, target: readTarget(first), sender: second };
  if (kind === "serverEmit") return { kind, id, namespace: first, args: second };
  if (kind === "joined") return { kind, id, rooms: first };
  if (kind === "earlier") return { kind, id, startedAtMs: first };
  if (kind === "recent") return { kind, id, seenIds: first };
  if (kind === "release" || kind === "export" || kind === "adopt") return { kind, id, fields: wire.slice(2) };
  return { kind: kind === "ping" ? kind : "other", id };
}

/** Returns the target of a kept line without the rest of it. The line is an emit, a command or a request for sockets. */
export const targetIn = (line: string): Target => readTarget(decode<[string, number, PackedTarget]>(line)[2]);
