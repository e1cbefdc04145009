import type { Mutant } from "./mutant.ts";

/** Small coding mistakes across the core: a stale value, a counter that is never reset, swapped lines, an early return. */
export const SMALL_MISTAKES: readonly Mutant[] = [
  {
    name: "a name's repeat-registration count outlives the registration",
    edits: [
      {
        file: "src/global/own-entries.ts",
        find: "    this.#repeats.delete(name);\n    if (command.kind",
        replace: "    if (command.kind",
      },
      {
        file: "src/global/own-entries.ts",
        find: "    if (resolver === 0 && this.#repeats.size > 0) this.#repeats.delete(name);\n",
        replace: "",
      },
    ],
    detectedBy: ["a cancelled registration is rolled back"],
    seeds: 4000,
  },
  {
    name: "claims restart before the departed node is removed from the membership",
    edits: [
      {
        file: "src/global/name-machine.ts",
        find: "    this.membership.peerDown(node);\n    this.#participant.peerDown(node);\n    this.#arbiter.peerDown(node, nowMs);\n    this.#claimer.peerDown(node, nowMs);\n    this.#remoteCommands",
        replace:
          "    this.#claimer.peerDown(node, nowMs);\n    this.membership.peerDown(node);\n    this.#participant.peerDown(node);\n    this.#arbiter.peerDown(node, nowMs);\n    this.#remoteCommands",
      },
    ],
    detectedBy: ["claims go only to arbiters that are up"],
    seeds: 60,
  },
  {
    name: "one arbiter's silence counts toward the next arbiter's timeout",
    edits: [
      {
        file: "src/global/arbiter/claimer.ts",
        find: "    open.sentAtMs = nowMs;\n    open.lastReplyAtMs = nowMs;\n    this.#ask(",
        replace: "    open.sentAtMs = nowMs;\n    this.#ask(",
      },
    ],
    detectedBy: ["no arbiter is skipped before its timeout"],
    seeds: 230,
  },
  {
    name: "leaving one of three groups removes the wrong entry from the process's index",
    edits: [
      {
        file: "src/groups/entry.ts",
        find: "(other) => other !== entry",
        replace: "(other, index, all) => (all.length === 3 ? index > 0 : other !== entry)",
      },
    ],
    detectedBy: [
      "no group contains a dead process",
      "all read methods agree",
      "no group contains a dead process",
      "all nodes agree on the groups",
    ],
    seeds: 220,
  },
  {
    name: "a removed entry's sequence number stays in the digest",
    edits: [
      {
        file: "src/groups/entry.ts",
        find: "    this.#digest = (this.#digest - hashNumber(entry.sequence)) >>> 0;\n",
        replace: "",
      },
    ],
    detectedBy: ["no work is left unfinished", "no repair runs without message loss"],
    seeds: 30,
  },
  {
    name: "log entries buffered during a snapshot wait for the next heartbeat",
    edits: [
      {
        file: "src/replication/feed.ts",
        find: "this.#port.reset(this.owner, arriving.entries);\n    this.#applyBuffered();",
        replace: "this.#port.reset(this.owner, arriving.entries);",
      },
    ],
    detectedBy: ["no repair runs without message loss"],
    seeds: 4900,
  },
  {
    name: "the reply rate limit never resets",
    // A peer rarely needs as many replies in one run as the real limit allows.
    setupEdits: [
      {
        file: "src/replication/limits.ts",
        find: "REPLIES_PER_RETRY = 8;",
        replace: "REPLIES_PER_RETRY = 1;",
      },
    ],
    edits: [
      {
        file: "src/replication/reply-rate-limiter.ts",
        find: "if (window === undefined || nowMs >= window.startMs + MIN_RETRY_MS) return undefined;",
        replace: "if (window === undefined || nowMs < window.startMs) return undefined;",
      },
    ],
    detectedBy: [
      "all nodes agree on the groups",
      "all nodes agree on the names",
      "no work is left unfinished",
      "every node joins",
      "every request is answered",
    ],
    seeds: 60,
  },
  {
    name: "exit notifications sent before the last full watch list stay counted forever",
    edits: [
      {
        file: "src/monitor/watches/watcher-record.ts",
        find: "    this.#sentBeforeResync = incoming.base;\n",
        replace: "",
      },
    ],
    detectedBy: ["watch lists stop needing repairs"],
    seeds: 16000,
  },
  {
    name: "disconnect detection ignores the reply of a witness",
    edits: [
      {
        file: "src/monitor/disconnect-tracker.ts",
        find: "return witness.peer !== undefined && witness.peer.refusedAtMs >= witness.repliedAtMs;",
        replace: "return witness.peer === undefined || witness.peer.refusedAtMs >= Number.NEGATIVE_INFINITY;",
      },
    ],
    detectedBy: ["an isolated crash is detected quickly"],
    seeds: 8600,
  },
  {
    name: "scope changes are ignored in a heartbeat with an unchanged interval",
    tier: "shell",
    edits: [
      {
        file: "src/monitor/membership.ts",
        find: "        if (peer === undefined) break;\n        peer.beatMs",
        replace:
          "        if (peer === undefined || peer.beatMs === message.beatMs) break;\n        peer.beatMs",
      },
    ],
    detectedBy: [
      "no work is left unfinished",
      "every promise is settled",
      "all nodes that opened a scope agree on it",
    ],
    seeds: 6800,
  },
  {
    name: "a message is attributed to the previous sender to the same process",
    tier: "shell",
    edits: [
      {
        file: "src/node/messaging/messaging.ts",
        find: "last?.to === to && last.from === from",
        replace: "last?.to === to",
      },
    ],
    detectedBy: ["messages carry the right sender"],
    seeds: 30,
  },
  {
    name: "a publish to one node stops at the first non-matching node",
    tier: "shell",
    edits: [
      {
        file: "src/node/messaging/group-messaging.ts",
        find: "if (only !== undefined && node !== only) continue;",
        replace: "if (only !== undefined && node !== only) break;",
      },
    ],
    detectedBy: ["a publish targets every member"],
    seeds: 30,
  },
  {
    name: "a finished watch leaves its listener on the abort signal",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/watches/event-stream.ts",
        find: "    if (this.#signal !== undefined) this.#aborts.remove(this.#signal, this.#stop);\n",
        replace: "",
      },
    ],
    detectedBy: ["abort listeners are removed after use"],
    seeds: 30,
  },
  {
    name: "a call aborted by its signal is not cancelled at the callee",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/waiting/waits.ts",
        find: "    if (this.#settled) return;\n    this.onAbandoned();\n    this.reject(this.#options.signal?.reason);",
        replace: "    if (this.#settled) return;\n    this.reject(this.#options.signal?.reason);",
      },
    ],
    detectedBy: ["an expired or cancelled call is not started", "a cancelled registration is rolled back"],
    seeds: 560,
  },
  {
    name: "a process with two running handlers uses the first one's call chain",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/processes/process.ts",
        find: "(this.handling() === 1 ?",
        replace: "(this.handling() >= 1 ?",
      },
    ],
    detectedBy: ["concurrent calls are not mistaken for a cycle"],
    seeds: 900,
  },
  {
    name: "a monitor fires while the dead process is still listed in another scope",
    tier: "shell",
    edits: [
      {
        file: "src/machine/scope-set.ts",
        find: "      if (names.table.namesOf(pid).length > 0 || groups.groupsOf(pid).length > 0) return true;\n    return false;",
        replace:
          "      return names.table.namesOf(pid).length > 0 || groups.groupsOf(pid).length > 0;\n    return false;",
      },
    ],
    detectedBy: ["a process that is down has no names or groups"],
    seeds: 180,
  },
  {
    name: "settled() does not wait for a release on another node",
    tier: "shell",
    edits: [
      {
        file: "src/global/commands/local-commands.ts",
        find: 'else if (outcome.kind === "flag" && outcome.value)\n      this.#recordRemoteWrite(pending.owner, outcome.position);',
        replace: "",
      },
    ],
    detectedBy: ["after settled(), released names are gone on all nodes"],
    seeds: 600,
  },
  {
    name: "flushed() does not wait for frames held back after a reconnect",
    tier: "shell",
    edits: [
      {
        file: "src/wire/outbox.ts",
        find: "if (!this.isFlowing) throw new Error(",
        replace: "if (!this.#options.connection.connected) throw new Error(",
      },
      // The wait for receipts has the same check.
      {
        file: "src/wire/outbox.ts",
        find: "if (!this.isFlowing || !(await receipts.untilReceived(sequence)))",
        replace: "if (!(await receipts.untilReceived(sequence)))",
      },
    ],
    detectedBy: ["a flushed message survives its node's crash"],
    seeds: 350,
  },
  {
    name: "cancel() returns true for a monitor of an unregistered name",
    tier: "shell",
    edits: [
      {
        file: "src/node/monitor-handles.ts",
        find: "return { down: Promise.resolve(down), cancel: () => false };",
        replace: "return { down: Promise.resolve(down), cancel: () => true };",
      },
    ],
    detectedBy: ["a fired monitor cannot be cancelled"],
    seeds: 30,
  },
  {
    name: "falsy metadata returned by a resolver is dropped",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/callbacks/resolver-table.ts",
        find: 'verdict.meta === undefined ? undefined : Value.encode(verdict.meta, this.#options.metadata, "meta");',
        replace: 'verdict.meta ? Value.encode(verdict.meta, this.#options.metadata, "meta") : undefined;',
      },
    ],
    detectedBy: ["a clash winner has the verdict's metadata"],
    seeds: 900,
  },
  {
    name: "the arbiter ends a grant before it has read the resulting registration",
    edits: [
      {
        file: "src/global/arbiter/arbiter.ts",
        find: "    if (!message.stands) {\n",
        replace: "    if (!message.stands) {\n      if (message.claim !== 0) queue.granted = undefined;\n",
      },
    ],
    detectedBy: ["no clash without partition or crash"],
    seeds: 600,
  },
  {
    name: "when a resolver fails, the lowest pid wins instead of the oldest registration",
    edits: [
      {
        file: "src/global/clash/clash-coordinator.ts",
        find: "!takenOver.includes(entry)).sort(byAge);",
        replace: "!takenOver.includes(entry));",
      },
    ],
    detectedBy: ["a verdict is applied"],
    seeds: 300,
  },
  {
    name: "a recovered node is still reported to watchers as suspected",
    tier: "shell",
    edits: [
      {
        file: "src/machine/node-machine.ts",
        find: 'effect.kind === "alive" ? "up" : "suspect"',
        replace: '"suspect"',
      },
    ],
    detectedBy: ["watch events add up to the node's tables"],
    seeds: 100,
  },
  {
    name: "watchers get no event for a name's metadata update",
    tier: "shell",
    edits: [
      {
        file: "src/global/table/name-table.ts",
        find: "        before.sequence !== after.sequence ||\n",
        replace: "        before.id !== after.id ||\n",
      },
    ],
    detectedBy: ["watch events add up to the node's tables", "only what was registered is unregistered"],
    seeds: 30,
  },
  {
    name: "the exit of a process that took over a name is always reported as normal",
    tier: "shell",
    edits: [
      {
        file: "src/global/own-entries.ts",
        find: 'if (entry.supersedes.length > 0) this.#end(entry, { kind: "ended", reason });',
        replace:
          'if (entry.supersedes.length > 0) this.#end(entry, { kind: "ended", reason: { kind: "normal" } });',
      },
    ],
    detectedBy: ["exit reasons are reported accurately"],
    seeds: 50,
  },
  {
    name: "registering a held name again keeps its first resolver",
    tier: "shell",
    edits: [
      {
        file: "src/global/own-entries.ts",
        find: "    if (resolver !== 0) this.#setResolver(name, resolver);\n",
        replace: "",
      },
    ],
    detectedBy: ["the resolver of the oldest holder decides"],
    seeds: 160,
  },
  {
    name: "a name that is taken over keeps the previous holder's resolver",
    tier: "shell",
    edits: [
      {
        file: "src/global/own-entries.ts",
        find: 'if (command.kind !== "transfer") this.#setResolver(name, resolver);',
        replace:
          'if (command.kind !== "transfer") void (resolver !== 0 && this.#setResolver(name, resolver));',
      },
    ],
    detectedBy: ["the resolver of the oldest holder decides"],
    seeds: 1400,
  },
  {
    name: "later dropped messages are reported at the position of earlier drops",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/processes/mailbox.ts",
        find: "if (last?.before === before) last.missed += 1;",
        replace: "if (last !== undefined) last.missed += 1;",
      },
    ],
    detectedBy: ["dropped messages are reported at the position of the gap"],
    seeds: 120,
  },
  {
    name: "onError exit is ignored when the failed message is not a call",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/processes/process.ts",
        find: 'if (this.settings.onError === "exit" && ',
        replace: 'if (this.settings.onError === "exit" && delivery.reply !== undefined && ',
      },
    ],
    detectedBy: ["a process exits exactly when expected", "an exited process starts no handler"],
    seeds: 120,
  },
  {
    name: "a one-way message is treated as a call with a waiting caller",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/processes/handler-context.ts",
        find: "isAbandoned(nowMs) === false",
        replace: "isAbandoned(nowMs) !== true",
      },
    ],
    detectedBy: ["a call's outcome matches its handler's result"],
    seeds: 80,
  },
  {
    name: "a caller waiting for a name is not woken when the name is released",
    tier: "shell",
    edits: [
      {
        file: "src/node/scopes/waiting-registrations.ts",
        find: 'if (event.kind !== "unregistered") return;',
        replace: 'if (event.kind !== "updated") return;',
      },
    ],
    detectedBy: ["a waiting registration gets a free name"],
    seeds: 1100,
  },
  {
    name: "a call to several processes attributes failures to the wrong addresses",
    tier: "shell",
    edits: [
      {
        file: "src/node/messaging/messaging.ts",
        find: "to: addresses[index] as Address",
        replace: "to: addresses[failures.length] as Address",
      },
    ],
    detectedBy: ["a multicall has an outcome per target"],
    seeds: 140,
  },
  {
    name: "untracking a presence in one topic forgets it in all topics",
    tier: "shell",
    edits: [
      {
        file: "src/features/pubsub/node-presence.ts",
        find: "own?.byGroup.delete(group);",
        replace: "own?.byGroup.clear();",
      },
    ],
    detectedBy: ["a presence shows its latest update"],
    seeds: 370,
  },
  {
    name: "a node allows one monitor more than its limit",
    tier: "shell",
    edits: [
      {
        file: "src/node/monitor-handles.ts",
        find: "this.#open.size >= limits.monitors",
        replace: "this.#open.size > limits.monitors",
      },
    ],
    detectedBy: ["a limit applies at its configured value"],
    seeds: 270,
  },
  {
    name: "a node ignores another node that uses its name",
    tier: "shell",
    edits: [
      {
        file: "src/monitor/membership.ts",
        find: "if (nameOfNode(from) === nameOfNode(this.#self))",
        replace: "if (from === this.#self)",
      },
    ],
    detectedBy: ["node names are unique"],
    seeds: 270,
  },
];
