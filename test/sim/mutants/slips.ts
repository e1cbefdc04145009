import type { Mutant } from "./mutant.ts";

/** Slips all over the core: a value kept too long, a count that is never reset, two lines in the wrong order, an early way out. */
export const SLIPS: readonly Mutant[] = [
  {
    name: "how often a name was asked for outlives its registration",
    edits: [
      {
        file: "src/global/owner.ts",
        find: "    this.#repeatCounts.delete(name);\n    const inherited",
        replace: "    const inherited",
      },
      {
        file: "src/global/owner.ts",
        find: "    if (resolver === 0 && this.#repeatCounts.size > 0) this.#repeatCounts.delete(name);\n",
        replace: "",
      },
    ],
    by: ["a cancelled registration is rolled back"],
    seeds: 4000,
  },
  {
    name: "claims begin anew before the node that went is forgotten",
    edits: [
      {
        file: "src/global/name-machine.ts",
        find: "    this.membership.peerDown(node);\n    this.#participant.peerDown(node);\n    this.#arbiter.peerDown(node, nowMs);\n    this.#claimer.peerDown(node, nowMs);\n    this.#remoteCommands",
        replace:
          "    this.#claimer.peerDown(node, nowMs);\n    this.membership.peerDown(node);\n    this.#participant.peerDown(node);\n    this.#arbiter.peerDown(node, nowMs);\n    this.#remoteCommands",
      },
    ],
    by: ["claims go only to arbiters that are up"],
    seeds: 60,
  },
  {
    name: "the silence of one arbiter counts against the next",
    edits: [
      {
        file: "src/global/claimer.ts",
        find: "    open.sentAtMs = nowMs;\n    open.lastReplyAtMs = nowMs;\n    if (next",
        replace: "    open.sentAtMs = nowMs;\n    if (next",
      },
    ],
    by: ["no arbiter is skipped before its timeout"],
    seeds: 230,
  },
  {
    name: "a process that leaves one of three groups stays in another",
    edits: [
      {
        file: "src/groups/entry.ts",
        find: "(other) => other !== entry",
        replace: "(other, index, all) => (all.length === 3 ? index > 0 : other !== entry)",
      },
    ],
    by: [
      "no group contains a dead process",
      "all read methods agree",
      "no member is dead",
      "all nodes agree on the groups",
    ],
    seeds: 220,
  },
  {
    name: "the old number of an entry that goes stays in the digest",
    edits: [
      {
        file: "src/groups/entry.ts",
        find: "    this.#digest = (this.#digest - hashNumber(entry.sequence)) >>> 0;\n",
        replace: "",
      },
    ],
    by: ["no work is left unfinished", "no repair runs without message loss"],
    seeds: 30,
  },
  {
    name: "what came during a snapshot waits for the next heartbeat",
    edits: [
      {
        file: "src/replication/feed.ts",
        find: "this.#port.reset(arriving.entries);\n    this.#applyBuffered();",
        replace: "this.#port.reset(arriving.entries);",
      },
    ],
    by: ["no repair runs without message loss"],
    seeds: 4900,
  },
  {
    name: "whoever was answered a few times is never answered again",
    edits: [
      {
        file: "src/replication/reply-rate-limiter.ts",
        find: "if (window === undefined || nowMs >= window.startMs + MIN_RETRY_MS) return undefined;",
        replace: "if (window === undefined || nowMs < window.startMs) return undefined;",
      },
    ],
    by: [
      "all nodes agree on the groups",
      "all nodes agree on the names",
      "no work is left unfinished",
      "every node joins",
      "every request is answered",
    ],
    seeds: 16000,
  },
  {
    name: "ends told before the last list of watches count for ever",
    edits: [
      {
        file: "src/monitor/watches/watcher-record.ts",
        find: "    this.#sentBeforeResync = incoming.base;\n",
        replace: "",
      },
    ],
    by: ["watch lists stop needing repairs"],
    seeds: 16000,
  },
  {
    name: "the reply of a witness is ignored",
    edits: [
      {
        file: "src/monitor/disconnect-tracker.ts",
        find: "return witness === undefined || witness.peer.refusedAtMs >= witness.repliedAtMs;",
        replace: "return witness === undefined || witness.peer.refusedAtMs >= Number.NEGATIVE_INFINITY;",
      },
    ],
    by: ["an isolated crash is detected quickly"],
    seeds: 8600,
  },
  {
    name: "a heartbeat that comes as often as before tells of no scope",
    tier: "shell",
    edits: [
      {
        file: "src/monitor/membership.ts",
        find: "        if (peer === undefined) break;\n        peer.beatMs",
        replace:
          "        if (peer === undefined || peer.beatMs === message.beatMs) break;\n        peer.beatMs",
      },
    ],
    by: ["no work is left unfinished", "every promise is settled", "all who have a scope open agree on it"],
    seeds: 6800,
  },
  {
    name: "a message is from whoever wrote to the same process before",
    tier: "shell",
    edits: [
      {
        file: "src/node/messaging.ts",
        find: "this.#lastStream?.to === to && this.#lastStream.from === from",
        replace: "this.#lastStream?.to === to",
      },
    ],
    by: ["messages tell who sent them"],
    seeds: 30,
  },
  {
    name: "a publish to one node ends at the first other one",
    tier: "shell",
    edits: [
      {
        file: "src/node/group-messaging.ts",
        find: "if (only !== undefined && node !== only) continue;",
        replace: "if (only !== undefined && node !== only) break;",
      },
    ],
    by: ["a publish is for every member"],
    seeds: 30,
  },
  {
    name: "a watch that has ended stays with its signal",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/event-stream.ts",
        find: "    if (this.#signal !== undefined) this.#aborts.remove(this.#signal, this.#stop);\n",
        replace: "",
      },
    ],
    by: ["who has ended lets go of its signal"],
    seeds: 30,
  },
  {
    name: "a call that a signal ends is not taken back",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/waits.ts",
        find: "    if (this.#settled) return;\n    this.onAbandoned();\n    this.reject(this.#options.signal?.reason);",
        replace: "    if (this.#settled) return;\n    this.reject(this.#options.signal?.reason);",
      },
    ],
    by: ["a call that is over is not begun", "a cancelled registration is rolled back"],
    seeds: 560,
  },
  {
    name: "who does two things at once is taken for part of the first",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/process.ts",
        find: "if (first === undefined || second !== undefined) return undefined;",
        replace: "if (first === undefined) return undefined;\n    void second;",
      },
    ],
    by: ["who does two things at once closes no circle"],
    seeds: 900,
  },
  {
    name: "a monitor fires while the dead is in another scope",
    tier: "shell",
    edits: [
      {
        file: "src/machine/scope-set.ts",
        find: "      if (names.table.namesOf(pid).length > 0 || groups.groupsOf(pid).length > 0) return true;\n    return false;",
        replace:
          "      return names.table.namesOf(pid).length > 0 || groups.groupsOf(pid).length > 0;\n    return false;",
      },
    ],
    by: ["a process that is down has no names or groups"],
    seeds: 180,
  },
  {
    name: "settled() does not wait for what another node released",
    tier: "shell",
    edits: [
      {
        file: "src/global/local-commands.ts",
        find: 'else if (outcome.kind === "flag" && outcome.value)\n      this.#recordRemoteWrite(pending.owner, outcome.position);',
        replace: "",
      },
    ],
    by: ["what was released is gone everywhere for who has settled"],
    seeds: 600,
  },
  {
    name: "flushed() does not wait for what is held back after a reconnect",
    tier: "shell",
    edits: [
      {
        file: "src/wire/outbox.ts",
        find: "if (!this.isFlowing) throw new Error(",
        replace: "if (!this.#options.connection.connected) throw new Error(",
      },
    ],
    by: ["what was flushed outlives its node"],
    seeds: 350,
  },
  {
    name: "a monitor on a name that nobody holds can be cancelled",
    tier: "shell",
    edits: [
      {
        file: "src/node/monitor-handles.ts",
        find: "return { down: Promise.resolve(down), cancel: () => false };",
        replace: "return { down: Promise.resolve(down), cancel: () => true };",
      },
    ],
    by: ["a monitor that has fired is not cancelled"],
    seeds: 30,
  },
  {
    name: "metadata of a verdict that counts as nothing is left out",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/resolver-table.ts",
        find: 'verdict.meta === undefined ? undefined : Value.encode(verdict.meta, this.#options.metadata, "meta");',
        replace: 'verdict.meta ? Value.encode(verdict.meta, this.#options.metadata, "meta") : undefined;',
      },
    ],
    by: ["a winner shows what the verdict said"],
    seeds: 900,
  },
  {
    name: "a grant ends before what was written on it is read",
    edits: [
      {
        file: "src/global/arbiter.ts",
        find: "    if (!message.stands) {\n",
        replace: "    if (!message.stands) {\n      if (message.claim !== 0) queue.granted = undefined;\n",
      },
    ],
    by: ["no clash without partition or crash"],
    seeds: 600,
  },
  {
    name: "where a resolver fails the first by pid has the name",
    edits: [
      {
        file: "src/global/clash-coordinator.ts",
        find: "const [oldest] = [...decision.contenders].sort(byAge);",
        replace: "const [oldest] = decision.contenders;",
      },
    ],
    by: ["a verdict is applied"],
    seeds: 300,
  },
  {
    name: "a node that is well again goes on being suspected by who watches",
    tier: "shell",
    edits: [
      {
        file: "src/machine/node-machine.ts",
        find: 'effect.kind === "alive" ? "up" : "suspect"',
        replace: '"suspect"',
      },
    ],
    by: ["who watches knows what the tables hold"],
    seeds: 100,
  },
  {
    name: "an update is not told to who watches",
    tier: "shell",
    edits: [
      {
        file: "src/global/name-table.ts",
        find: "        before.sequence !== after.sequence ||\n",
        replace: "        before.id !== after.id ||\n",
      },
    ],
    by: ["who watches knows what the tables hold", "only what was registered is unregistered"],
    seeds: 30,
  },
  {
    name: "the end of who took a name from others is told as a normal one",
    tier: "shell",
    edits: [
      {
        file: "src/global/owner.ts",
        find: 'if (entry.supersedes.length > 0) this.#end(entry, { kind: "ended", reason });',
        replace:
          'if (entry.supersedes.length > 0) this.#end(entry, { kind: "ended", reason: { kind: "normal" } });',
      },
    ],
    by: ["who is told of an end is told its reason"],
    seeds: 50,
  },
  {
    name: "a name that is registered once more keeps its first resolver",
    tier: "shell",
    edits: [
      {
        file: "src/global/owner.ts",
        find: "      if (task.resolver !== 0) this.#setResolver(command.name, task.resolver);\n",
        replace: "",
      },
    ],
    by: ["the resolver of the oldest holder decides"],
    seeds: 160,
  },
  {
    name: "a name that is taken over keeps the resolver of its former holder",
    tier: "shell",
    edits: [
      {
        file: "src/global/owner.ts",
        find: 'this.#setResolver(command.name, command.kind === "register" ? task.resolver : 0);',
        replace: "if (task.resolver !== 0) this.#setResolver(command.name, task.resolver);",
      },
    ],
    by: ["the resolver of the oldest holder decides"],
    seeds: 1400,
  },
  {
    name: "messages that are missing later are told in front of earlier ones",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/mailbox.ts",
        find: "if (last?.before === this.#accepted) last.missed += 1;",
        replace: "if (last !== undefined) last.missed += 1;",
      },
    ],
    by: ["a process is told how many messages are missing, and where"],
    seeds: 120,
  },
  {
    name: "an error that nobody waits for does not end who asked for that",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/process.ts",
        find: 'if (this.settings.onError === "exit") this.exit(',
        replace: 'if (this.settings.onError === "exit" && delivery.reply !== undefined) this.exit(',
      },
    ],
    by: ["a process ends when it should", "who has ended begins nothing"],
    seeds: 120,
  },
  {
    name: "whoever sends to a process is taken for one that waits",
    tier: "shell",
    edits: [
      {
        file: "src/runtime/process.ts",
        find: "return reply !== undefined && !reply.isAbandoned(this.#host.nowMs());",
        replace: "return reply?.isAbandoned(this.#host.nowMs()) !== true;",
      },
    ],
    by: ["a call has the outcome of what its handler did"],
    seeds: 80,
  },
  {
    name: "who waits until a name is free is not told so",
    tier: "shell",
    edits: [
      {
        file: "src/node/scope-names.ts",
        find: 'if (kind === "unregistered") this.wake();',
        replace: 'if (kind === "updated") this.wake();',
      },
    ],
    by: ["who waits for a name has its turn"],
    seeds: 1100,
  },
  {
    name: "of several that are called the first are said to have failed",
    tier: "shell",
    edits: [
      {
        file: "src/node/messaging.ts",
        find: "to: addresses[index] as Address",
        replace: "to: addresses[failures.length] as Address",
      },
    ],
    by: ["everybody who is called has an outcome"],
    seeds: 140,
  },
  {
    name: "who stops being present in one topic is absent from all",
    tier: "shell",
    edits: [
      {
        file: "src/features/pubsub/node-presence.ts",
        find: "own?.byGroup.delete(group);",
        replace: "own?.byGroup.clear();",
      },
    ],
    by: ["a presence is what was said last"],
    seeds: 370,
  },
  {
    name: "a node may have one monitor more than its limit says",
    tier: "shell",
    edits: [
      {
        file: "src/node/monitor-handles.ts",
        find: "this.#open.size >= limits.monitors",
        replace: "this.#open.size > limits.monitors",
      },
    ],
    by: ["a limit is reached at its number"],
    seeds: 270,
  },
  {
    name: "a node that is asked for its name by another one keeps silent",
    tier: "shell",
    edits: [
      {
        file: "src/monitor/membership.ts",
        find: "if (nameOfNode(from) === nameOfNode(this.#self))",
        replace: "if (from === this.#self)",
      },
    ],
    by: ["node names are unique"],
    seeds: 270,
  },
];
