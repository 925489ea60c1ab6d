import type { VNode } from "preact";
import { useRef } from "preact/hooks";
import { useLoader } from "../api/resource";
import type { DelayedMessages, DelayedPut } from "../api/types";
import { plural } from "../lib/format";
import { Payload } from "../messages/Payload";
import { Loaded } from "../ui/states";
import { Recurrence } from "./delayedColumns";
import { isSchedule, readPut } from "./delayedPuts";

const MESSAGES_SHOWN = 10;

export function DelayedDetails({ queue, put, isJob }: { queue: string; put: DelayedPut; isJob?: boolean }): VNode {
  const content = useLoader(`${queue} ${put.handle}`, () => readPut(queue, put, MESSAGES_SHOWN), null);
  // A schedule's message stays on screen while that of its next occurrence loads.
  const shown = useRef<DelayedMessages>(undefined);
  shown.current = content.data ?? shown.current;
  return (
    <Loaded from={{ ...content, data: shown.current }}>
      {({ messages, job_ids, more }) => (
        <>
          <p class="muted caption">
            {isSchedule(put) ? (
              <>
                Repeats <Recurrence {...put} />
              </>
            ) : (
              <>
                Handle <code>{put.handle}</code>
              </>
            )}
            {more && `. Showing ${messages.length} of ${plural(put.messages, "message")}.`}
          </p>
          {messages.map((message, i) => (
            <Payload key={i} message={{ ...message, partition: put.partition, jobId: job_ids[i] }} isJob={isJob} />
          ))}
        </>
      )}
    </Loaded>
  );
}
