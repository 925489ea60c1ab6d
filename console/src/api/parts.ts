// Types that are derived from the responses in the generated types.ts.
import type { Attempts, DelayedPage, Message, QueueDescription, Subscription } from "./types";

export type MessageRef = Pick<Message, "partition" | "id">;
export type Content = Omit<Message, keyof MessageRef>;
/** The subscriber whose jobs are meant. */
export type Owner = { queue: string; name: string };
export type Page = Partial<Pick<DelayedPage, "cursor" | "more">> & Pick<Attempts, "next_cursor">;
export type Task = NonNullable<Subscription["tasks"]>[number];
export type Worker = NonNullable<Subscription["workers"]>[number];
export type QueueSettings = Omit<QueueDescription, "name" | "state" | "created" | "configuration" | "stored">;
