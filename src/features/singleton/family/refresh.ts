import { NodeDownError, NoSuchProcessError, TimeoutError } from "../../../kernel/errors/errors.ts";
import { quote } from "../../../kernel/errors/quote.ts";
import type { Pid } from "../../../kernel/ids.ts";
import { asInternal } from "../../../kernel/internal-symbols.ts";
import { countdown, MAX_TIMER_MS, pause } from "../../../kernel/time/clock.ts";
import type { WaitOptions } from "../../../runtime/waiting/waits.ts";
import type { CandidateContext } from "../singleton.ts";
import { type HostRequest, hostsOf } from "./family-group.ts";
import { type SharedKeys, tooManyKeys } from "./shared-keys.ts";
import type { RefreshResult } from "./types.ts";

const POLL_MS = 20;
const NO_ROOM = "No node has room for this job. Add a node, or raise maxJobsPerNode.";

/** A host's answer to `refresh`. It is undefined if the host is not the planner. */
export type RefreshAnswer = { readonly version: number } | { readonly allowedKeys: number } | undefined;

interface Refreshed {
  readonly family: string;
  readonly keys: SharedKeys;
  plannerPid(): Pid | undefined;
  lacksRoom(key: string): boolean;
}

/** Implements `SingletonFamily.refresh`. It follows this node's own tables, so the caller can reach each job when it resolves. */
export async function refreshFamily(
  { core, directory, node }: CandidateContext,
  { family, keys, lacksRoom, plannerPid }: Refreshed,
  { signal, timeoutMs }: WaitOptions,
): Promise<RefreshResult> {
  const leftMs = countdown(core.clock, timeoutMs);
  const waitFor = async (what: string): Promise<void> => {
    if (leftMs() <= 0)
      throw new TimeoutError(
        `refresh() of the singletons ${quote(family)}`,
        timeoutMs,
        [],
        ` It waited for ${what}.`,
      );
    await pause(core.clock, Math.min(POLL_MS, Math.ceil(leftMs())), signal);
    signal?.throwIfAborted();
    core.checkOpen();
  };
  const ask = async (planner: Pid | undefined): Promise<RefreshAnswer> => {
    const request: HostRequest = { kind: "refresh" };
    const options = asInternal({ signal, timeoutMs: Math.min(MAX_TIMER_MS, Math.max(1, leftMs())) });
    try {
      return planner && (await node.call<RefreshAnswer>(planner, request, options));
    } catch (error) {
      if ([NodeDownError, NoSuchProcessError, TimeoutError].some((Kind) => error instanceof Kind))
        return undefined;
      throw error;
    }
  };
  let answer = await ask(plannerPid());
  for (; answer === undefined; answer = await ask(plannerPid())) await waitFor("a node to read the keys");
  if ("allowedKeys" in answer) throw tooManyKeys(family, answer.allowedKeys);
  const { version } = answer;
  // The list must outlive the planner.
  const isShared = (): boolean =>
    hostsOf(node, family).every((host) => host.meta.list >= version || core.machine.isSuspect(host.node));
  while (keys.version < version || !isShared()) {
    void keys.catchUp();
    await waitFor("all nodes to get the keys");
  }
  const statusesOf = (key: string) =>
    directory.candidatesOf(`${family}:${key}`).flatMap(({ meta }) => (meta.family === family ? meta : []));
  // After a hot reload, the jobs of the replaced host must not count.
  const leaving = new Set<Pid | undefined>(
    hostsOf(node, family).flatMap(({ meta, pid }) => (meta.leaves ? pid : [])),
  );
  const runs = (key: string): boolean =>
    statusesOf(key).some((status) => status.runs && !status.leaves && !leaving.has(status.host));
  const failed = new Map<string, string>();
  for (const key of new Set([...keys.keys, ...directory.keysOf(family)]))
    while (keys.keys.has(key) ? !runs(key) && !failed.has(key) : statusesOf(key).length > 0) {
      const failure =
        statusesOf(key).find((status) => status.failed !== undefined)?.failed ??
        (lacksRoom(key) ? NO_ROOM : undefined);
      if (failure !== undefined && keys.keys.has(key)) failed.set(key, failure);
      else await waitFor(`the job of the key ${quote(key)} to ${keys.keys.has(key) ? "start" : "stop"}`);
    }
  return { failed: new Map([...failed].filter(([key]) => !runs(key))) };
}
