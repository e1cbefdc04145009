import { createHmac } from "node:crypto";
import { createConnection, type Socket } from "node:net";
import { TcpProxy } from "./tcp-proxy.ts";

export const BUS_KEY = "the key of the tests' bus";

/** Computes a proof of the embedded bus's handshake, for the connection whose client is at `clientPort`. */
export function proofOf(
  role: "client" | "host",
  [hostPort, clientPort]: readonly [number | undefined, number | undefined],
  [hostNonce, clientNonce]: readonly [string, string],
): string {
  const fields = ["rollcall_broker", role, hostPort, "127.0.0.1", clientPort, hostNonce, clientNonce];
  return createHmac("sha256", BUS_KEY).update(JSON.stringify(fields)).digest("base64url");
}

export function nonceIn(text: string): string {
  return /"nonce":"([^"]*)"/.exec(text)?.[1] ?? "";
}

/** Returns the CONNECT with which this client answers the host's greeting. */
export function answerTo(greeting: string, client: Socket, role: "client" | "host" = "client"): string {
  const proof = proofOf(role, [client.remotePort, client.localPort], [nonceIn(greeting), "mine"]);
  return `CONNECT ${JSON.stringify({ nonce: "mine", proof })}\r\n`;
}

/** Resolves with a socket that a host with `BUS_KEY` has admitted. Its greetings have been read. */
export function admittedSocket(port: number): Promise<Socket> {
  const socket = createConnection({ host: "127.0.0.1", port });
  return new Promise((resolve, reject) => {
    socket.on("error", reject).once("data", (greeting) => {
      socket.write(answerTo(String(greeting), socket));
      socket.once("data", (answer) =>
        answer.includes('"proof"') ? resolve(socket) : reject(new Error(String(answer))),
      );
    });
  });
}

/** Starts a proxy that proves `BUS_KEY` in place of its clients, which can be plain NATS clients. */
export async function proxyForPlainClients(port: number): Promise<TcpProxy> {
  const proxy = await TcpProxy.start(port);
  proxy.rewrite = (_near, far) => {
    let isGreeted = false;
    return (chunk, to) => {
      if (to !== far && !isGreeted) far.write(answerTo(String(chunk), far));
      isGreeted = true;
      return chunk;
    };
  };
  return proxy;
}

/** Starts a proxy between nodes with `BUS_KEY`. A proof is valid for only one connection, so it replaces them. */
export async function proxyForNodes(port: number): Promise<TcpProxy> {
  const proxy = await TcpProxy.start(port);
  proxy.rewrite = (near, far) => {
    const nonces: [string, string] = ["", ""];
    let isProven = false;
    return (chunk, to) => {
      if (isProven) return chunk;
      const text = String(chunk);
      nonces[to === far ? 1 : 0] = nonceIn(text);
      isProven = to === near && text.includes('"proof"');
      const proof =
        to === far
          ? proofOf("client", [port, far.localPort], nonces)
          : proofOf("host", [near.localPort, near.remotePort], nonces);
      return Buffer.from(text.replace(/"proof":"[^"]*"/, `"proof":"${proof}"`));
    };
  };
  return proxy;
}
