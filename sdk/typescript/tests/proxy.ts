// A proxy in front of a broker, which loses replies or plays an older broker.

import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import type { TestContext } from "node:test";
import { atEnd } from "./support";

export interface Proxy {
  url: string;
  /** The connection is cut when the broker answers the next call of this method. */
  losesReplyTo?: string | undefined;
  /** The broker answers this method with UNKNOWN_METHOD. */
  hides?: string;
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
    client.on("data", (chunk) => {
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
  const proxy: Proxy = { url: `127.0.0.1:${(server.address() as AddressInfo).port}` };
  atEnd(t, () => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return proxy;
}
