import { type ClusterNode, defineObject, defineService } from "../../../../src/index.ts";

export const logger = { debug() {}, info() {}, warn() {}, error() {} };
export const calls = { save: () => "saved" };
export const Chat = defineObject("chat", { state: () => 0, calls });
export const Archive = defineService("archive", { calls });

export type Work = (node: ClusterNode, run: () => Promise<void>) => unknown;

export const inSource: Work = (node, run) => node.streams.spawn(() => run().then(() => []));
