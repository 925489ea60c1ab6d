// Types that are derived from the responses in the generated types.ts.
import type { DelayedPage, Message, QueueDescription } from "./types";

export type MessageRef = Pick<Message, "partition" | "id">;
export type Content = Omit<Message, keyof MessageRef>;
export type Page = Pick<DelayedPage, "cursor" | "more">;
export type QueueSettings = Omit<QueueDescription, "name" | "state" | "created" | "configuration" | "stored">;
