import type { Mutant } from "./mutant.ts";

/** Bugs in the runtime around the state machine: mailboxes, calls, watches, addressing and shutdown. */
export const SHELL: readonly Mutant[] = [
  {
    name: "a stopping node fires its own monitors for its own processes",
    tier: "shell",
    edits: [
      { file: "src/node/shell.ts", find: "    monitors.close();\n", replace: "" },
      {
        file: "src/node/shell.ts",
        find: "await this.#reportExits(processes);",
        replace: "await this.#reportExits(processes);\n    monitors.close();",
      },
    ],
    detectedBy: ["a node is not told of its own stop"],
    seeds: 60,
  },
  {
    name: "a publish reaches the process that it excludes",
    tier: "shell",
    edits: [
      {
        file: "src/node/group-messaging.ts",
        find: "if (process.pid === except) continue;",
        replace: "",
      },
    ],
    detectedBy: ["who is spared hears nothing"],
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
    detectedBy: ["a presence is what was said last"],
    seeds: 60,
  },
  {
    name: "a process handles one message more than its concurrency limit",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/process.ts",
        find: "this.#handling >= this.settings.concurrency) return false;",
        replace: "this.#handling > this.settings.concurrency) return false;",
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
        file: "src/runtime/mailbox.ts",
        find: "?? this.dequeuedCount) < this.dequeuedCount)",
        replace: "?? this.dequeuedCount) < this.dequeuedCount - 1)",
      },
    ],
    detectedBy: ["what is missed comes before what is heard", "what is missed adds up"],
    seeds: 90,
  },
  {
    name: "the next message is not handled after a handler throws",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/process.ts",
        find: "this.#fail(delivery, error);\n        this.#runNext();",
        replace: "this.#fail(delivery, error);",
      },
    ],
    detectedBy: [
      "no work is left unfinished",
      "nobody waits long when all is well",
      "no message is lost when nothing goes wrong",
    ],
    seeds: 30,
  },
  {
    name: "a queued call does not fail when its callee exits",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/process.ts",
        find: "if (delivery.reply === undefined) lost += 1;\n      else delivery.reply.fail({ cause: undeliveredCause(delivery) });",
        replace: "lost += 1;",
      },
    ],
    detectedBy: ["calls end when their callee does"],
    seeds: 210,
  },
  {
    name: "a running call does not fail when its callee exits",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/process.ts",
        find: 'delivery.reply?.fail({ cause: "noSuchProcess" });\n      mailbox.release(delivery);',
        replace: "",
      },
    ],
    detectedBy: ["calls end when their callee does"],
    seeds: 210,
  },
  {
    name: "a process's signal is not aborted when it exits",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/process.ts",
        find: "if (this.#controller !== undefined) this.#abort(this.#controller);",
        replace: "",
      },
    ],
    detectedBy: ["the signal of who has ended is aborted"],
    seeds: 30,
  },
  {
    name: "a drain waits for drain handlers or idle processes instead of both",
    tier: "shell",
    edits: [
      {
        file: "src/node/shell.ts",
        find: "() => pendingNotices === 0 && core.processes.idle",
        replace: "() => pendingNotices === 0 || core.processes.idle",
      },
    ],
    detectedBy: ["who drains waits for its processes", "who drains answers first"],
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
    detectedBy: ["who drains takes no new work"],
    seeds: 100,
  },
  {
    name: "only one of several pending calls fails when the callee's node goes down",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/calls.ts",
        find: "call.reject(new NodeDownError(node));",
        replace: "call.reject(new NodeDownError(node));\n      return;",
      },
    ],
    detectedBy: ["calls end when their callee's node is given up"],
    seeds: 270,
  },
  {
    name: "cancelling one deadline delays other deadlines",
    tier: "shell",
    edits: [
      {
        // Only for deadlines: the virtual clock uses the same heap, and must stay correct.
        file: "src/kernel/due-heap.ts",
        find: "this.#siftUp(last, index);\n    this.#siftDown(last, last.heapIndex);",
        replace:
          'this.#siftUp(last, index);\n    if (!("expire" in last)) this.#siftDown(last, last.heapIndex);',
      },
    ],
    detectedBy: ["a caller waits no longer than it said", "nobody waits long when all is well"],
    seeds: 210,
  },
  {
    name: "key watchers get no events while the whole table is watched",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/event-streams.ts",
        find: "if (key === undefined) return;\n    for",
        replace: "if (key === undefined || this.#tableWatchers.size > 0) return;\n    for",
      },
    ],
    detectedBy: ["who watches knows what the tables hold"],
    seeds: 30,
  },
  {
    name: "removing one of two watchers of a key removes both",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/event-streams.ts",
        find: "if (key !== undefined && watchers.size === 0) this.#keyWatchers.delete(key);",
        replace: "if (key !== undefined && watchers.size <= 1) this.#keyWatchers.delete(key);",
      },
    ],
    detectedBy: ["who watches knows what the tables hold"],
    seeds: 60,
  },
  {
    name: "a table with only key watchers is treated as unwatched",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/event-streams.ts",
        find: "return this.#tableWatchers.size === 0 && this.#keyWatchers.size === 0;",
        replace: "return this.#tableWatchers.size === 0;",
      },
    ],
    detectedBy: ["who watches knows what the tables hold"],
    seeds: 60,
  },
  {
    name: "a lagging watcher keeps receiving the full state forever",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/event-stream.ts",
        find: "this.#needsResync = false;\n      return",
        replace: "return",
      },
    ],
    detectedBy: ["who falls behind is told the state once"],
    seeds: 120,
  },
  {
    name: "a watch ended by its abort signal is never unregistered",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/event-stream.ts",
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
        find: 'this.#pump.feed({ kind: "demonitor", monitor: id });',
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
    detectedBy: ["who settles waits for what was asked before", "who has settled is known everywhere"],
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
    detectedBy: ["who has settled is known everywhere"],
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
    detectedBy: ["who has settled is known everywhere"],
    seeds: 410,
  },
  {
    name: "a call to a group reaches only local members",
    tier: "shell",
    edits: [
      {
        file: "src/node/addressing.ts",
        find: 'return reader.members(checkText(to.group, "to.group")).map',
        replace: 'return reader.localMembers(checkText(to.group, "to.group")).map',
      },
    ],
    detectedBy: ["everybody who is called has an outcome"],
    seeds: 60,
  },
  {
    name: "a call to a group in another scope uses the default scope",
    tier: "shell",
    edits: [
      {
        file: "src/node/addressing.ts",
        find: 'const scope = to.scope === undefined ? DEFAULT_SCOPE : checkText(to.scope, "to.scope");',
        replace: "const scope = DEFAULT_SCOPE;",
      },
    ],
    detectedBy: ["everybody who is called has an outcome"],
    seeds: 60,
  },
  {
    name: "a name in another scope is looked up in the default scope",
    tier: "shell",
    edits: [
      {
        file: "src/node/addressing.ts",
        find: "const scope = address.scope === undefined",
        replace: "const scope = address.scope !== null",
      },
    ],
    detectedBy: [
      "a down event names the monitored target",
      "no message is lost when nothing goes wrong",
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
        file: "src/node/group-messaging.ts",
        find: "const nodeRecipients = node === excludedNode ? members - 1 : members;",
        replace: "const nodeRecipients = members;",
      },
    ],
    detectedBy: ["a publish is for every member"],
    seeds: 30,
  },
  {
    name: "the deadline heap does not sift up after a removal",
    tier: "shell",
    edits: [
      {
        // Only for deadlines: the virtual clock uses the same heap, and must stay correct.
        file: "src/kernel/due-heap.ts",
        find: "    this.#siftUp(last, index);\n    this.#siftDown(last, last.heapIndex);",
        replace:
          '    if ("expire" in last) return this.#siftDown(last, index);\n    this.#siftUp(last, index);\n    this.#siftDown(last, last.heapIndex);',
      },
    ],
    detectedBy: ["a caller waits no longer than it said"],
    seeds: 600,
  },
  {
    name: "a call is rejected as a cycle although its callee has moved on to another message",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/process.ts",
        find: "if (this.#handling > 0 && this.#started === message)",
        replace: "if (this.#handling > 0)",
      },
    ],
    detectedBy: ["a call is a circle only while its callee is busy with what led to it"],
    seeds: 600,
  },
  {
    name: "settled() looks for a transferred name in the previous owner's log",
    tier: "shell",
    edits: [
      {
        file: "src/global/local-commands.ts",
        find: "this.#recordRemoteWrite(outcome.owner, outcome.position)",
        replace: "this.#recordRemoteWrite(pending.owner, outcome.position)",
      },
    ],
    detectedBy: ["nobody waits long when all is well", "who has settled is known everywhere"],
    seeds: 600,
  },
  {
    name: "a finished wait for a name stays subscribed to its events",
    tier: "shell",
    edits: [
      {
        file: "src/node/scope-names.ts",
        find: "this.resolve(event.registration);\n  }\n\n  /** Does nothing: when the node stops, it rejects this wait together with all other waits. */\n  end(): void {}\n\n  protected override onSettled(): void {\n    this.#streams.remove(this, this.#name);",
        replace:
          "this.resolve(event.registration);\n  }\n\n  end(): void {}\n\n  protected override onSettled(): void {\n    void this.#streams;\n    void this.#name;",
      },
    ],
    detectedBy: ["no work is left unfinished"],
    seeds: 30,
  },
];
