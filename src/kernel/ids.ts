import { InvalidArgumentError } from "./errors/errors.ts";
import type { Random } from "./random.ts";

declare const brand: unique symbol;

/** A string that cannot be mistaken for another kind of string. */
export type Brand<T, B extends string> = T & { readonly [brand]: B };

/** Identifies one run of a node: `name@incarnation`. A restarted node gets a new id. */
export type NodeId = Brand<string, "NodeId">;

/** The address of a process: `name@incarnation/serial`, printable, and valid on every node. */
export type Pid = Brand<string, "Pid">;

/** Node names follow host name syntax, because they appear in NATS subjects, where permissions can refer to them. */
const NAME = "[A-Za-z0-9](?:[A-Za-z0-9._-]{0,126}[A-Za-z0-9_-])?";

/** Nine base-36 digits of start time, then eight random digits. Incarnations sort by age and never repeat. */
const INCARNATION = "[0-9a-z]{17}";
const TIME_DIGITS = 9;
const RANDOM_DIGITS = 8;

/** Serials count up on each node, from 1 or from above `PRIVATE_SERIALS`. */
const SERIAL = "[1-9a-z][0-9a-z]{0,10}";

const NODE_NAME = new RegExp(`^${NAME}$`);
const NODE_ID = new RegExp(`^${NAME}@${INCARNATION}$`);
const PID = new RegExp(`^${NAME}@${INCARNATION}/${SERIAL}$`);

export function checkNodeName(name: unknown): string {
  if (typeof name === "string" && NODE_NAME.test(name)) return name;
  throw new InvalidArgumentError(
    "name",
    name,
    "1 to 128 letters, digits, dots, dashes or underscores, with a letter or digit first and no dot last",
  );
}

/** @param randomWords two random 32-bit numbers */
export function makeIncarnation(wallMs: number, randomWords: readonly [number, number]): string {
  const time = Math.max(0, Math.floor(wallMs)).toString(36).padStart(TIME_DIGITS, "0").slice(-TIME_DIGITS);
  const wide = BigInt(randomWords[0] >>> 0) * 0x1_0000_0000n + BigInt(randomWords[1] >>> 0);
  return time + wide.toString(36).padStart(RANDOM_DIGITS, "0").slice(-RANDOM_DIGITS);
}

/** Starts the default name of a command's node. */
export const COMMAND_PREFIX = "rollcall-cli-";

/** Ends a command's incarnation, because its name may be chosen. Three random digits remain. */
const COMMAND_MARK = "00cli";

export function asCommand(incarnation: string): string {
  return incarnation.slice(0, -COMMAND_MARK.length) + COMMAND_MARK;
}

/** True for the node of a command that holds no names. It shows in the id, so a node with another secret or version can tell too. */
export function isCommand(node: NodeId): boolean {
  return node.startsWith(COMMAND_PREFIX) || node.endsWith(COMMAND_MARK);
}

export function makeNodeId(name: string, incarnation: string): NodeId {
  return `${name}@${incarnation}` as NodeId;
}

export function isNodeId(value: unknown): value is NodeId {
  return typeof value === "string" && NODE_ID.test(value);
}

export function checkNodeId(value: unknown, path = "node"): NodeId {
  if (isNodeId(value)) return value;
  throw new InvalidArgumentError(path, value, "a node id, such as node.id");
}

export function nameOfNode(node: NodeId): string {
  return node.slice(0, node.lastIndexOf("@"));
}

export function incarnationOf(node: NodeId): string {
  return node.slice(node.lastIndexOf("@") + 1);
}

export function makePid(node: NodeId, serial: number): Pid {
  // V8 keeps an object for each concatenation with a long string, so the short parts are joined first.
  const suffix = `/${serial.toString(36)}`;
  return (node + suffix) as Pid;
}

export function isPid(value: unknown): value is Pid {
  return typeof value === "string" && PID.test(value);
}

export function checkPid(value: unknown, path = "pid"): Pid {
  if (isPid(value)) return value;
  throw new InvalidArgumentError(path, value, "a pid or a process, such as node.spawn() returns");
}

export function nodeOfPid(pid: Pid): NodeId {
  return pid.slice(0, pid.indexOf("/")) as NodeId;
}

/** Same as `nodeOfPid(pid) === node`, without allocating a string. */
export function isPidOnNode(pid: Pid, node: NodeId): boolean {
  // Incarnations have a fixed length, so no node id is a prefix of another. `startsWith` takes three times as long.
  return pid.indexOf(node) === 0;
}

export function serialOfPid(pid: Pid): number {
  return Number.parseInt(pid.slice(pid.indexOf("/") + 1), 36);
}

/** Serials above this belong to Rollcall's private processes. A node that spawns a million a second needs three years to get here. */
export const PRIVATE_SERIALS = 36 ** 9;

/** True if only Rollcall itself sends to this process. It shows in the pid, so any node can tell without asking or waiting. */
export function isPrivatePid(pid: Pid): boolean {
  return serialOfPid(pid) > PRIVATE_SERIALS;
}

/** Orders strings by UTF-16 code unit: the same on every machine, whatever its locale. */
export function compareText(left: string, right: string): number {
  return left < right ? -1 : left > right ? 1 : 0;
}

const SUFFIX_CHARS = 6;
const MAX_HOST_CHARS = 100;

/** Builds a default node name from the sanitized host name and a random suffix, which separates nodes on the same host. */
export function makeName(host: string, random: Random): string {
  const clean =
    host
      .replace(/[^A-Za-z0-9._-]/g, "-")
      .replace(/^[^A-Za-z0-9]+/, "")
      .slice(0, MAX_HOST_CHARS) || "node";
  return `${clean}-${random.u32().toString(36).padStart(7, "0").slice(-SUFFIX_CHARS)}`;
}
