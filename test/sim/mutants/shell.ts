import type { Mutant } from "./mutant.ts";

/** Of what stands around the machine: mailboxes, calls, watches, addresses, and how a node leaves. */
export const SHELL: readonly Mutant[] = [
  {
    name: "a node that stops is told that its processes end",
    tier: "shell",
    edits: [
      { file: "src/node/shell.ts", find: "    monitors.close();\n", replace: "" },
      {
        file: "src/node/shell.ts",
        find: "await this.#reportExits(processes);",
        replace: "await this.#reportExits(processes);\n    monitors.close();",
      },
    ],
    by: ["a node is not told of its own stop"],
    seeds: 60,
  },
  {
    name: "whom a publish spares hears it",
    tier: "shell",
    edits: [
      {
        file: "src/node/group-messaging.ts",
        find: "if (process.pid === except) continue;",
        replace: "",
      },
    ],
    by: ["who is spared hears nothing"],
    seeds: 60,
  },
  {
    name: "a presence does not name the one before it",
    tier: "shell",
    edits: [
      {
        file: "src/features/pubsub/node-presence.ts",
        find: "const newMeta = makeMeta(fields, this.#nextRef(), latest.meta.phx_ref);",
        replace: "const newMeta = makeMeta(fields, this.#nextRef(), latest.meta.phx_ref_prev);",
      },
    ],
    by: ["a presence is what was said last"],
    seeds: 60,
  },
  {
    name: "a process takes one more message at once than it may",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/process.ts",
        find: "this.#handling >= this.settings.concurrency) return false;",
        replace: "this.#handling > this.settings.concurrency) return false;",
      },
    ],
    by: ["no more handlers at once than `concurrency`"],
    seeds: 30,
  },
  {
    name: "that messages are missing is told one message late",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/mailbox.ts",
        find: "?? this.dequeuedCount) < this.dequeuedCount)",
        replace: "?? this.dequeuedCount) < this.dequeuedCount - 1)",
      },
    ],
    by: ["what is missed comes before what is heard", "what is missed adds up"],
    seeds: 90,
  },
  {
    name: "behind a handler that throws the next message waits",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/process.ts",
        find: "this.#fail(delivery, error);\n        this.#runNext();",
        replace: "this.#fail(delivery, error);",
      },
    ],
    by: [
      "no work is left unfinished",
      "nobody waits long when all is well",
      "no message is lost when nothing goes wrong",
    ],
    seeds: 30,
  },
  {
    name: "whose call waits in the mailbox of one that ends is not told",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/process.ts",
        find: "if (delivery.reply === undefined) lost += 1;\n      else delivery.reply.fail({ cause: undeliveredCause(delivery) });",
        replace: "lost += 1;",
      },
    ],
    by: ["calls end when their callee does"],
    seeds: 210,
  },
  {
    name: "whose call is being handled when the callee ends is not told",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/process.ts",
        find: 'delivery.reply?.fail({ cause: "noSuchProcess" });\n      mailbox.release(delivery);',
        replace: "",
      },
    ],
    by: ["calls end when their callee does"],
    seeds: 210,
  },
  {
    name: "the signal of a process that has ended is not aborted",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/process.ts",
        find: "if (this.#controller !== undefined) this.#abort(this.#controller);",
        replace: "",
      },
    ],
    by: ["the signal of who has ended is aborted"],
    seeds: 30,
  },
  {
    name: "a drain waits for one of the two that it has to",
    tier: "shell",
    edits: [
      {
        file: "src/node/shell.ts",
        find: "() => pendingNotices === 0 && core.processes.idle",
        replace: "() => pendingNotices === 0 || core.processes.idle",
      },
    ],
    by: ["who drains waits for its processes", "who drains answers first"],
    seeds: 140,
  },
  {
    name: "a node that drains takes new work",
    tier: "shell",
    edits: [
      {
        file: "src/node/shell.ts",
        find: 'if (this.#phase !== "draining") return',
        replace: 'if (this.#phase !== "stopping") return',
      },
    ],
    by: ["who drains takes no new work"],
    seeds: 100,
  },
  {
    name: "one of several calls ends with the callee's node",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/calls.ts",
        find: "call.reject(new NodeDownError(node));",
        replace: "call.reject(new NodeDownError(node));\n      return;",
      },
    ],
    by: ["calls end when their callee's node is given up"],
    seeds: 270,
  },
  {
    name: "one deadline that is withdrawn makes others late",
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
    by: ["a caller waits no longer than it said", "nobody waits long when all is well"],
    seeds: 210,
  },
  {
    name: "who watches one key hears nothing while others watch everything",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/event-streams.ts",
        find: "if (key === undefined) return;\n    for",
        replace: "if (key === undefined || this.#tableWatchers.size > 0) return;\n    for",
      },
    ],
    by: ["who watches knows what the tables hold"],
    seeds: 30,
  },
  {
    name: "with one of two watchers of a key the other goes",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/event-streams.ts",
        find: "if (key !== undefined && watchers.size === 0) this.#keyWatchers.delete(key);",
        replace: "if (key !== undefined && watchers.size <= 1) this.#keyWatchers.delete(key);",
      },
    ],
    by: ["who watches knows what the tables hold"],
    seeds: 60,
  },
  {
    name: "a table that is watched by key only is taken for unwatched",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/event-streams.ts",
        find: "return this.#tableWatchers.size === 0 && this.#keyWatchers.size === 0;",
        replace: "return this.#tableWatchers.size === 0;",
      },
    ],
    by: ["who watches knows what the tables hold"],
    seeds: 60,
  },
  {
    name: "who falls behind is told the state for ever",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/event-stream.ts",
        find: "this.#needsResync = false;\n      return",
        replace: "return",
      },
    ],
    by: ["who falls behind is told the state once"],
    seeds: 120,
  },
  {
    name: "a watch that a signal ends keeps its place",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/event-stream.ts",
        find: "this.#source.onEnd(this);",
        replace: "if (this.#signal === undefined) this.#source.onEnd(this);",
      },
    ],
    by: ["watches are counted"],
    seeds: 40,
  },
  {
    name: "with one of its listeners a signal loses all",
    tier: "shell",
    edits: [
      {
        file: "src/kernel/abort-listeners.ts",
        find: "    if (listening.callbacks.size > 0) return;\n",
        replace: "",
      },
    ],
    by: ["watches are counted"],
    seeds: 40,
  },
  {
    name: "a monitor that is cancelled stays in the machine",
    tier: "shell",
    edits: [
      {
        file: "src/node/monitor-handles.ts",
        find: 'this.#pump.feed({ kind: "demonitor", monitor: id });',
        replace: "",
      },
    ],
    by: ["monitors are counted"],
    seeds: 30,
  },
  {
    name: "settled() does not wait for what was asked before",
    tier: "shell",
    edits: [
      {
        file: "src/machine/settle-tracker.ts",
        find: "!this.#port.hasPendingBefore(request)",
        replace: "true",
      },
    ],
    by: ["who settles waits for what was asked before", "who has settled is known everywhere"],
    seeds: 270,
  },
  {
    name: "settled() waits for the first scope alone",
    tier: "shell",
    edits: [
      {
        file: "src/machine/scope-set.ts",
        find: "return [...this.#scopes].flatMap(([name, scope]) =>\n      [...scope.writePositions]",
        replace:
          "return [...this.#scopes].slice(0, 1).flatMap(([name, scope]) =>\n      [...scope.writePositions]",
      },
    ],
    by: ["who has settled is known everywhere"],
    seeds: 550,
  },
  {
    name: "a node says one write too early that it has all",
    tier: "shell",
    edits: [
      {
        file: "src/machine/scope-set.ts",
        find: "return scope.log.positionOf(want.owner) >= want.position;",
        replace: "return scope.log.positionOf(want.owner) >= want.position - 1;",
      },
    ],
    by: ["who has settled is known everywhere"],
    seeds: 410,
  },
  {
    name: "a call to a group is for its members here",
    tier: "shell",
    edits: [
      {
        file: "src/node/addressing.ts",
        find: 'return reader.members(checkText(to.group, "to.group")).map',
        replace: 'return reader.localMembers(checkText(to.group, "to.group")).map',
      },
    ],
    by: ["everybody who is called has an outcome"],
    seeds: 60,
  },
  {
    name: "a call to a group of another scope is for that of the default one",
    tier: "shell",
    edits: [
      {
        file: "src/node/addressing.ts",
        find: 'const scope = to.scope === undefined ? DEFAULT_SCOPE : checkText(to.scope, "to.scope");',
        replace: "const scope = DEFAULT_SCOPE;",
      },
    ],
    by: ["everybody who is called has an outcome"],
    seeds: 60,
  },
  {
    name: "a name of another scope is looked up in the default one",
    tier: "shell",
    edits: [
      {
        file: "src/node/addressing.ts",
        find: "const scope = address.scope === undefined",
        replace: "const scope = address.scope !== null",
      },
    ],
    by: [
      "a down event names the monitored target",
      "no message is lost when nothing goes wrong",
      "a process that is down has no names or groups",
      "monitors are counted",
    ],
    seeds: 80,
  },
  {
    name: "who is spared by a publish is counted",
    tier: "shell",
    edits: [
      {
        file: "src/node/group-messaging.ts",
        find: "const nodeRecipients = node === excludedNode ? members - 1 : members;",
        replace: "const nodeRecipients = members;",
      },
    ],
    by: ["a publish is for every member"],
    seeds: 30,
  },
  {
    name: "a deadline that takes the place of another stays below later ones",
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
    by: ["a caller waits no longer than it said"],
    seeds: 600,
  },
  {
    name: "a process that has gone on is still taken for part of a circle",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/process.ts",
        find: "if (this.#handling > 0 && this.#started === message)",
        replace: "if (this.#handling > 0)",
      },
    ],
    by: ["a call is a circle only while its callee is busy with what led to it"],
    seeds: 600,
  },
  {
    name: "settled() looks for a name that was handed on in the log of who gave it",
    tier: "shell",
    edits: [
      {
        file: "src/global/local-commands.ts",
        find: "this.#recordRemoteWrite(outcome.owner, outcome.position)",
        replace: "this.#recordRemoteWrite(pending.owner, outcome.position)",
      },
    ],
    by: ["nobody waits long when all is well", "who has settled is known everywhere"],
    seeds: 600,
  },
  {
    name: "who has waited for a name is told of it for ever",
    tier: "shell",
    edits: [
      {
        file: "src/node/scope-names.ts",
        find: "this.resolve(event.registration);\n  }\n\n  /** Does nothing: when the node stops, it rejects this wait together with all other waits. */\n  end(): void {}\n\n  protected override onSettled(): void {\n    this.#streams.remove(this, this.#name);",
        replace:
          "this.resolve(event.registration);\n  }\n\n  end(): void {}\n\n  protected override onSettled(): void {\n    void this.#streams;\n    void this.#name;",
      },
    ],
    by: ["no work is left unfinished"],
    seeds: 30,
  },
];
