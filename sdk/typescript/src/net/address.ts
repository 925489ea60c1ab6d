// Parses the addresses of brokers.

import { BlockList, isIP } from "node:net";

export function splitAddress(address: string): { host: string; port: number } {
  const match = /^(?:\[([0-9A-Fa-f:.]+)\]|([\w.-]+)):(\d{1,5})$/.exec(address);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3]);
  if (!host || !(port > 0 && port < 65536)) {
    throw new TypeError(`invalid broker address "${address}": expected [hqueue://]HOST:PORT[,HOST:PORT]`);
  }
  return { host, port };
}

export function parseUrl(url: string): string[] {
  if (url.startsWith("zk://")) throw new TypeError("this SDK does not use ZooKeeper: name the brokers, as hqueue://HOST:PORT[,HOST:PORT]");
  const addresses = url.split(",").map((part) => part.trim().replace(/^hqueue:\/\/|\/$/g, ""));
  addresses.forEach(splitAddress);
  return [...new Set(addresses)];
}

/** Whether the host is 0.0.0.0 or [::], which would lead to the client's own machine. */
export function isUnspecified(address: string): boolean {
  const { host } = splitAddress(address);
  const unspecified = new BlockList();
  unspecified.addAddress("0.0.0.0");
  unspecified.addAddress("::", "ipv6");
  return isIP(host) !== 0 && unspecified.check(host, isIP(host) === 6 ? "ipv6" : "ipv4");
}
