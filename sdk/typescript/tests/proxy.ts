// A proxy in front of a broker, which loses replies or hides a method.

import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import type { TestContext } from "node:test";
import { atEnd } from "./support";

export interface Proxy {
  url: string;
  /** Counts the calls of `publishMany`. */
  batches: number;
  /** The connection is cut when the broker answers the next call of this method. */
  losesReplyTo?: string | undefined;
  /** The broker answers this method with UNKNOWN_METHOD. */
  hides?: string;
  /** The next call of this method waits for `release`. Later calls pass it, which ends the connection unless the client allows it. */
  holds?: string | undefined;
  release?: () => void;
}

export async function startProxy(t: TestContext, target: string): Promise<Proxy> {
  const sockets: Socket[] = [];
  const server = createServer((client) => {
    const broker = connect(Number(target.split(":")[1]), "127.0.0.1");
    sockets.push(client, broker);
    for (const [socket, other] of [
      [client, broker],
      [broker, client],
    ]) {
      socket.on("error", () => undefined).on("close", () => other.destroy());
    }
    let reorders = false;
    client.on("data", (chunk: Buffer) => {
      if (chunk.includes("publishMany")) proxy.batches += 1;
      reorders ||= chunk.includes("reorderReplies");
      if (proxy.holds && chunk.includes(proxy.holds)) {
        proxy.holds = undefined;
        proxy.release = () => broker.write(chunk);
        if (!reorders) client.once("data", () => client.destroy());
        return;
      }
      const at = proxy.hides ? chunk.indexOf(proxy.hides) : -1;
      if (at >= 0) chunk.write("X", at);
      broker.write(chunk);
    });
    broker.on("data", (chunk) => {
      if (!proxy.losesReplyTo || !chunk.includes(proxy.losesReplyTo)) return client.write(chunk);
      proxy.losesReplyTo = undefined;
      client.destroy();
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const proxy: Proxy = { url: `127.0.0.1:${(server.address() as AddressInfo).port}`, batches: 0 };
  atEnd(t, () => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return proxy;
}
