import { buildSchema } from "graphql";
import { useServer } from "graphql-ws/use/ws";
import { createPubSub, optionsFromEnvironment, startNode } from "rollcall";
import { WebSocketServer } from "ws";

const node = await startNode(optionsFromEnvironment());
const pubsub = createPubSub(node, { name: "chat" });

const schema = buildSchema(`
  type Query { node: String! }
  type Mutation { say(room: ID!, text: String!): Boolean }
  type Subscription { said(room: ID!): String! }
`);
const roots = {
  query: { node: () => node.id },
  mutation: { say: ({ room, text }) => pubsub.broadcast(room, { said: text }) },
  subscription: { said: ({ room }) => pubsub.messages(room) },
};

const sockets = new WebSocketServer({ port: Number(process.argv[2]), host: "127.0.0.1" }, () =>
  console.log("ready"),
);
const server = useServer({ schema, roots }, sockets);

await new Promise((resolve) => process.on("SIGINT", resolve).on("SIGTERM", resolve));
void server.dispose(); // before the drain, so that clients resubscribe and do not get "complete"
await node.drain({ acceptMs: 1_000 });
process.exit(); // a silent client would delay the end of dispose() by 30 s or more
