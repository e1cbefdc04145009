import type { Server } from "node:http";
import { createPresence, createPubSub, type NodeClosed, type NodeOptions, startNode } from "rollcall";
import { createChannels } from "rollcall/channels";
import { z } from "zod";
import { hostsOf } from "./hosts.ts";
import { addNodes } from "./nodes.ts";
import { readPage, servePage } from "./page-files.ts";
import { addTalk, type Visitor } from "./talk.ts";

export interface SiteOptions extends NodeOptions {
  readonly name: string;
  /** It listens already. It is closed with the site. */
  readonly server: Server;
  /** On which host it does. */
  readonly host: string;
  /** Of all nodes, this one's included. */
  readonly ports: readonly number[];
  /** Any clock that does not go back. */
  readonly nowMs: () => number;
}

export interface Site extends AsyncDisposable {
  /** Resolves when the node is closed, be it against its will. Its visitors have nobody to serve them then. */
  readonly closed: Promise<NodeClosed>;
}

/** The name of the channels, and so of the pub-sub that holds their presences. */
const NAME = "talk";

/** A visitor's id is made by its page, and tells it from the others; it lets nobody in anywhere. */
const Id = z.string().regex(/^[a-z0-9]{8,32}$/);

/**
 * One node of the cluster, with the page and its sockets on a web server. Its disposal sends the visitors to the others first.
 *
 * @throws what `startNode` throws
 */
export async function openSite(options: SiteOptions): Promise<Site> {
  const { host, name, nowMs, ports, server, ...nodeOptions } = options;
  const page = readPage();
  const origins = hostsOf(host).flatMap((each) => ports.map((at) => `http://${each}:${at}`));
  const node = await startNode({ ...nodeOptions, name });
  const app = createChannels<Visitor>(node, {
    name: NAME,
    connect: ({ params }) => {
      const id = Id.safeParse(params["id"]);
      return id.success ? { id: id.data } : undefined;
    },
    // A page moves to another node when its own is gone.
    origins,
  });
  const presence = createPresence(createPubSub(node, { name: NAME }));
  addTalk(app, { nodeName: name, presence, nowMs });
  addNodes(app, node, presence);
  server.on("request", servePage(page, { node: name, ports, origins }));
  app.attach(server);
  // A node that has stopped by itself refuses to drain.
  let isRunning = true;
  void node.closed.then(() => {
    isRunning = false;
  });
  let closed: Promise<void> | undefined;
  const close = async (): Promise<void> => {
    // Move the visitors to the other nodes before this one stops.
    await app.drain();
    server.close();
    server.closeAllConnections();
    // A short deadline is enough, because this node runs no objects or singletons.
    if (isRunning) await node.drain({ acceptMs: 1_000, deadlineMs: 2_000 });
  };
  return {
    closed: node.closed,
    [Symbol.asyncDispose]: () => {
      closed ??= close();
      return closed;
    },
  };
}
