import { useRef, useState } from "preact/hooks";
import { get } from "../api/client";
import { PAGE_SIZE } from "../api/pages";
import { useLoader } from "../api/resource";
import type { MessagePage } from "../api/types";
import { queuePath, type Query } from "../lib/paths";
import { Icon } from "../ui/Icon";
import { Empty, Loaded, Warnings } from "../ui/states";
import { refOf } from "./content";
import { MessageTable } from "./MessageTable";

const TAIL_POLL_MS = 1000;

/** Newest first. `skipped` means that messages arrived faster than they were read. */
type Tail = Pick<MessagePage, "messages" | "cursor" | "warnings"> & { skipped: boolean };

async function advance(queue: string, filter: Query, tail?: Tail): Promise<Tail> {
  const read = (query: Query) => get<MessagePage>(`${queuePath(queue)}/messages`, { ...filter, limit: PAGE_SIZE, ...query });
  const next = tail && (await read({ cursor: tail.cursor }));
  const known = [...(next?.messages.toReversed() ?? []), ...(tail?.messages ?? [])];
  if (next && !next.more) return { ...next, messages: known.slice(0, PAGE_SIZE), skipped: false };
  // Jump to the end instead of falling further behind.
  const newest = await read({ order: "newest" });
  const unique = new Map([...newest.messages, ...known].map((message) => [refOf(message), message]));
  return {
    ...newest,
    messages: [...unique.values()].slice(0, PAGE_SIZE),
    cursor: newest.tail_cursor,
    skipped: tail !== undefined,
  };
}

export function LiveTail({ queue, filter }: { queue: string; filter: Query }) {
  const [paused, setPaused] = useState(false);
  const shown = useRef<Tail>(undefined);
  const { data, error } = useLoader(paused ? null : queue, () => advance(queue, filter, shown.current), TAIL_POLL_MS);
  shown.current = data ?? shown.current;
  return (
    <Loaded from={{ data: shown.current, error }}>
      {({ messages, warnings, skipped }) => (
        <>
          <div class="setting">
            <p class={paused ? "muted" : "live"}>
              {paused
                ? "Paused."
                : skipped
                  ? "Live. The queue is busy, so some messages are not shown."
                  : "Live. New messages appear at the top."}
            </p>
            <button onClick={() => setPaused(!paused)}>
              <Icon name={paused ? "play" : "pause"} />
              {paused ? "Resume" : "Pause"}
            </button>
          </div>
          <Warnings items={warnings} />
          {/* Opening a message pauses the tail, or the message would scroll away. */}
          <div onClick={() => messages.length && setPaused(true)}>
            <MessageTable queue={queue} rows={messages} paging={{}} empty={<Empty title="Waiting for messages" />} />
          </div>
        </>
      )}
    </Loaded>
  );
}
