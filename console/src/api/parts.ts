// Types that are derived from the responses in the generated types.ts.
import type { DelayedMessages, DelayedPage, Message, QueueDescription } from "./types";

export type MessageRef = Pick<Message, "partition" | "id">;
export type Content = Omit<Message, keyof MessageRef>;
export type Page = Pick<DelayedPage, "cursor" | "more">;
export type QueueSettings = Omit<QueueDescription, "name" | "state" | "created" | "configuration" | "stored">;

/** openapi.json describes these messages as a request's, whose value may be any JSON. The broker sends them like stored ones. */
export type DelayedContent = { [Name in keyof DelayedMessages]: Name extends "messages" ? Content[] : DelayedMessages[Name] };
