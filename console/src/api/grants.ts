import { createContext } from "preact";
import { useContext } from "preact/hooks";

export type Action = "monitor" | "produce" | "consume" | "operate" | "admin";

export const Grants = createContext<string[]>([]);

const matches = (glob: string, name: string) =>
  new RegExp(
    `^${glob
      .replace(/[^\w*?]/g, "\\$&")
      .replaceAll("?", ".")
      .replaceAll("*", ".*")}$`,
  ).test(name);

/** Mirrors the broker's check, only to decide which controls to show. Without `queue`, any queue counts. */
export function allows(grants: string[], action: Action, queue?: string, subscriber?: string): boolean {
  return grants.some((grant) => {
    const [granted, queues = "", subscribers = "*"] = grant.split(":");
    const name = queues.endsWith(".dlq") ? queue : queue?.replace(/\.dlq$/, "");
    return (
      (granted === action || granted === "admin" || (action === "monitor" && granted !== "produce")) &&
      (name === undefined || matches(queues, name)) &&
      (subscriber === undefined || matches(subscribers, subscriber))
    );
  });
}

export function useGrants(queue?: string) {
  const grants = useContext(Grants);
  return (action: Action, subscriber?: string) => allows(grants, action, queue, subscriber);
}
