import type { Mutant } from "./mutant.ts";

/** Bugs in the runtime around the state machine: mailboxes, calls, watches, addressing and shutdown. */
export const SHELL: readonly Mutant[] = [
  {
    name: "a stopping node fires its own monitors for its own processes",
    tier: "shell",
    edits: [
      { file: "src/node/shell.ts", find: "    this.parts.monitors.close();\n", replace: "" },
      {
        file: "src/node/shell.ts",
        find: "await this.#reportExits(processes);",
        replace: "await this.#reportExits(processes);\n    this.parts.monitors.close();",
      },
    ],
    detectedBy: ["a node's own stop fires none of its monitors"],
    seeds: 60,
  },
  {
    name: "a publish reaches the process that it excludes",
    tier: "shell",
    edits: [
      {
        file: "src/node/messaging/group-messaging.ts",
        find: "if (except !== undefined && process.pid === except) continue;",
        replace: "",
      },
    ],
    detectedBy: ["an excluded member receives nothing"],
    seeds: 60,
  },
  {
    name: "a presence update carries the wrong phx_ref_prev",
    tier: "shell",
    edits: [
      {
        file: "src/features/pubsub/node-presence.ts",
        find: "const newMeta = makeMeta(fields, this.#nextRef(), latest.meta.phx_ref);",
        replace: "const newMeta = makeMeta(fields, this.#nextRef(), latest.meta.phx_ref_prev);",
      },
    ],
    detectedBy: ["a presence shows its latest update"],
    seeds: 60,
  },
  {
    name: "a process handles one message more than its concurrency limit",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/processes/process.ts",
        find: "this.handling() >= this.settings.concurrency) return false;",
        replace: "this.handling() > this.settings.concurrency) return false;",
      },
    ],
    detectedBy: ["no more handlers at once than `concurrency`"],
    seeds: 30,
  },
  {
    name: "dropped messages are reported one message late",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/processes/mailbox.ts",
        find: "gap.before < this.dequeuedCount;",
        replace: "gap.before < this.dequeuedCount - 1;",
      },
    ],
    detectedBy: [
      "missed messages are reported before later ones arrive",
      "missed counts match dropped messages",
    ],
    seeds: 90,
  },
  {
    name: "the next message is not handled after a handler throws",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/processes/process.ts",
        find: "this.#fail(delivery, error);\n        this.#runNext();",
        replace: "this.#fail(delivery, error);",
      },
    ],
    detectedBy: [
      "no work is left unfinished",
      "no request times out without faults",
      "no message is lost without faults",
    ],
    seeds: 30,
  },
  {
    name: "a queued call does not fail when its callee exits",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/processes/process.ts",
        find: "if (delivery.reply === undefined) lost += 1;\n      else delivery.reply.fail(undelivered(delivery));",
        replace: "lost += 1;",
      },
    ],
    detectedBy: ["calls fail when the callee exits"],
    seeds: 210,
  },
  {
    name: "a running call does not fail when its callee exits",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/processes/process.ts",
        find: 'delivery.reply?.fail({ cause: "noSuchProcess" });\n      mailbox.release(delivery);',
        replace: "",
      },
    ],
    detectedBy: ["calls fail when the callee exits"],
    seeds: 210,
  },
  {
    name: "a process's signal is not aborted when it exits",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/processes/process.ts",
        find: "if (this.#controller !== undefined) this.#abort(this.#controller);",
        replace: "",
      },
    ],
    detectedBy: ["an exited process's signal is aborted"],
    seeds: 30,
  },
  {
    name: "a drain waits for drain handlers or idle processes instead of both",
    tier: "shell",
    edits: [
      {
        file: "src/node/drain.ts",
        find: "this.#pendingNotices.size > 0 || !processes.idle || work.isRunning()",
        replace: "this.#pendingNotices.size > 0 && !processes.idle",
      },
    ],
    detectedBy: ["a draining node waits for its processes", "a draining node answers pending calls"],
    seeds: 140,
  },
  {
    name: "a draining node accepts new work",
    tier: "shell",
    edits: [
      {
        file: "src/node/shell.ts",
        find: 'if (this.#phase !== "draining") return',
        replace: 'if (this.#phase !== "stopping") return',
      },
    ],
    detectedBy: ["a draining node accepts no new work"],
    seeds: 100,
  },
  {
    name: "only one of several pending calls fails when the callee's node goes down",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/calls/pending-calls.ts",
        find: "call.reject(call.id > lastReceived ? markNotStarted(error) : error);",
        replace: "call.reject(call.id > lastReceived ? markNotStarted(error) : error);\n      return;",
      },
    ],
    detectedBy: ["calls fail when the callee's node goes down"],
    seeds: 270,
  },
  {
    name: "cancelling one deadline delays other deadlines",
    tier: "shell",
    edits: [
      {
        // Only for deadlines: the virtual clock uses the same heap, and must stay correct.
        file: "src/kernel/collections/due-heap.ts",
        find: "this.#siftDown(last, lastMs, this.#siftUp(last, lastMs, index))",
        replace:
          '"expire" in last ? this.#siftUp(last, lastMs, index) : this.#siftDown(last, lastMs, this.#siftUp(last, lastMs, index))',
      },
    ],
    detectedBy: ["a caller waits no longer than its timeout", "no request times out without faults"],
    seeds: 210,
  },
  {
    name: "key watchers get no events while the whole table is watched",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/watches/event-streams.ts",
        find: "key !== undefined && this.#keyWatchers.size > 0",
        replace: "key !== undefined && this.#tableWatchers.size === 0",
      },
    ],
    detectedBy: ["watch events add up to the node's tables"],
    seeds: 30,
  },
  {
    name: "removing one of two watchers of a key removes both",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/watches/event-streams.ts",
        find: "if (key !== undefined && watchers.size === 0) this.#keyWatchers.delete(key);",
        replace: "if (key !== undefined && watchers.size <= 1) this.#keyWatchers.delete(key);",
      },
    ],
    detectedBy: ["watch events add up to the node's tables"],
    seeds: 60,
  },
  {
    name: "a table with only key watchers is treated as unwatched",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/watches/event-streams.ts",
        find: "return this.#tableWatchers.size === 0 && this.#keyWatchers.size === 0;",
        replace: "return this.#tableWatchers.size === 0;",
      },
    ],
    detectedBy: ["watch events add up to the node's tables"],
    seeds: 60,
  },
  {
    name: "a lagging watcher keeps receiving the full state forever",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/watches/event-stream.ts",
        find: "this.#needsResync = false;\n      return",
        replace: "return",
      },
    ],
    detectedBy: ["a slow watcher gets a single resync"],
    seeds: 120,
  },
  {
    name: "a watch ended by its abort signal is never unregistered",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/watches/event-stream.ts",
        find: "this.#source.onEnd(this);",
        replace: "if (this.#signal === undefined) this.#source.onEnd(this);",
      },
    ],
    detectedBy: ["watches are counted"],
    seeds: 40,
  },
  {
    name: "removing one abort listener of a signal removes all",
    tier: "shell",
    edits: [
      {
        file: "src/kernel/abort-listeners.ts",
        find: "    if (listening.callbacks.size > 0) return;\n",
        replace: "",
      },
    ],
    detectedBy: ["watches are counted"],
    seeds: 40,
  },
  {
    name: "a cancelled monitor stays in the state machine",
    tier: "shell",
    edits: [
      {
        file: "src/node/monitor-handles.ts",
        find: 'this.#core.machineDriver.feed({ kind: "demonitor", monitor: id });',
        replace: "",
      },
    ],
    detectedBy: ["monitors are counted"],
    seeds: 30,
  },
  {
    name: "settled() does not wait for earlier requests",
    tier: "shell",
    edits: [
      {
        file: "src/machine/settle-tracker.ts",
        find: "!this.#port.hasPendingBefore(request)",
        replace: "true",
      },
    ],
    detectedBy: ["settled() waits for earlier requests", "after settled(), all nodes have the node's writes"],
    seeds: 270,
  },
  {
    name: "settled() waits only for the first scope",
    tier: "shell",
    edits: [
      {
        file: "src/machine/scope-set.ts",
        find: "return [...this.#scopes].flatMap(([name, scope]) =>\n      [...scope.writePositions]",
        replace:
          "return [...this.#scopes].slice(0, 1).flatMap(([name, scope]) =>\n      [...scope.writePositions]",
      },
    ],
    detectedBy: ["after settled(), all nodes have the node's writes"],
    seeds: 550,
  },
  {
    name: "a node confirms settled() while it is one write behind",
    tier: "shell",
    edits: [
      {
        file: "src/machine/scope-set.ts",
        find: "return scope.log.positionOf(want.owner) >= want.position;",
        replace: "return scope.log.positionOf(want.owner) >= want.position - 1;",
      },
    ],
    detectedBy: ["after settled(), all nodes have the node's writes"],
    seeds: 410,
  },
  {
    name: "a call to a group reaches only local members",
    tier: "shell",
    edits: [
      {
        file: "src/node/messaging/addressing.ts",
        find: 'const members = reader.members(checkText(to.group, "to.group"));',
        replace: 'const members = reader.localMembers(checkText(to.group, "to.group"));',
      },
    ],
    detectedBy: ["a multicall has an outcome per target"],
    seeds: 60,
  },
  {
    name: "a call to a group in another scope uses the default scope",
    tier: "shell",
    edits: [
      {
        file: "src/node/messaging/addressing.ts",
        find: 'const scope = to.scope === undefined ? DEFAULT_SCOPE : checkText(to.scope, "to.scope");',
        replace: "const scope = DEFAULT_SCOPE;",
      },
    ],
    detectedBy: ["a multicall has an outcome per target"],
    seeds: 60,
  },
  {
    name: "a name in another scope is looked up in the default scope",
    tier: "shell",
    edits: [
      {
        file: "src/node/messaging/addressing.ts",
        find: "const scope = address.scope === undefined",
        replace: "const scope = address.scope !== null",
      },
    ],
    detectedBy: [
      "a down event names the monitored target",
      "no message is lost without faults",
      "a process that is down has no names or groups",
      "monitors are counted",
    ],
    seeds: 80,
  },
  {
    name: "a publish counts the excluded process as a recipient",
    tier: "shell",
    edits: [
      {
        file: "src/node/messaging/group-messaging.ts",
        find: "const nodeRecipients = node === excludedNode ? members - 1 : members;",
        replace: "const nodeRecipients = members;",
      },
    ],
    detectedBy: ["a publish targets every member"],
    seeds: 30,
  },
  {
    name: "the deadline heap does not sift up after a removal",
    tier: "shell",
    edits: [
      {
        // Only for deadlines: the virtual clock uses the same heap, and must stay correct.
        file: "src/kernel/collections/due-heap.ts",
        find: "this.#siftUp(last, lastMs, index)",
        replace: '"expire" in last ? index : this.#siftUp(last, lastMs, index)',
      },
    ],
    detectedBy: ["a caller waits no longer than its timeout"],
    seeds: 600,
  },
  {
    name: "a call is rejected as a cycle although its callee has moved on to another message",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/processes/process.ts",
        find: "if (this.handling() > 0 && this.started === message)",
        replace: "if (this.handling() > 0)",
      },
    ],
    detectedBy: ["a call cycle is reported only while the callee is blocked in it"],
    seeds: 600,
  },
  {
    name: "settled() looks for a transferred name in the previous owner's log",
    tier: "shell",
    edits: [
      {
        file: "src/global/commands/local-commands.ts",
        find: "this.#recordRemoteWrite(outcome.owner, outcome.position)",
        replace: "this.#recordRemoteWrite(pending.owner, outcome.position)",
      },
    ],
    detectedBy: ["no request times out without faults", "after settled(), all nodes have the node's writes"],
    seeds: 600,
  },
  {
    name: "a finished wait for a name stays subscribed to its events",
    tier: "shell",
    edits: [
      {
        file: "src/node/scopes/scope-names.ts",
        find: "this.#streams.remove(this, this.#name);",
        replace: "",
      },
    ],
    detectedBy: ["no work is left unfinished"],
    seeds: 30,
  },
];
