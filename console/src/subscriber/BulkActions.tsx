import type { ComponentChildren, RenderableProps } from "preact";
import { useState } from "preact/hooks";
import { get, send, toError } from "../api/client";
import { useLoader } from "../api/resource";
import type { DeadLetterCount, ListedSubscriber } from "../api/types";
import { plural, sum } from "../lib/format";
import { subscriberPath } from "../lib/paths";
import { FormDialog } from "../ui/FormDialog";
import { Chips } from "../ui/layout";
import { ErrorNotice, Warnings } from "../ui/states";
import { redrive, SetAsideNotice } from "./Redrive";

/** A browser opens six connections to a host, and the page needs some of them for polling. */
const CONCURRENCY = 3;

interface Selection {
  subscribers: ListedSubscriber[];
}

interface Props extends Selection {
  action: string;
  /** The action in the past tense. */
  done: string;
  apply: (subscriber: ListedSubscriber, closed: AbortSignal) => Promise<unknown>;
  notes?: ComponentChildren;
  disabled?: boolean;
}

export const fullName = ({ queue, name }: { queue: string; name: string }) => `${queue} / ${name}`;

/** A failure does not stop the other subscribers, and submitting again repeats only those that failed. */
function BulkDialog({ subscribers, action, done, apply, notes, disabled, children }: RenderableProps<Props>) {
  const [remaining, setRemaining] = useState(subscribers);
  const [failures, setFailures] = useState<string[]>([]);
  const all = plural(subscribers.length, "subscriber");
  const submit = async (_: unknown, closed: AbortSignal) => {
    setFailures([]);
    const unfinished = new Set(remaining);
    const shared = remaining.values();
    const work = async () => {
      for (const subscriber of shared) {
        try {
          await apply(subscriber, closed);
          unfinished.delete(subscriber);
          setRemaining([...unfinished]);
        } catch (error) {
          setFailures((earlier) => [...earlier, `${fullName(subscriber)}: ${toError(error).message}`]);
        }
        if (closed.aborted) return;
      }
    };
    await Promise.all(Array.from({ length: CONCURRENCY }, work));
    if (closed.aborted) throw new Error(`${action} was stopped, and may be incomplete.`);
    if (unfinished.size) throw new Error(`${action} failed for ${unfinished.size} of ${all}.`);
    return `${done} ${all}.`;
  };
  const finished = subscribers.length - remaining.length;
  return (
    <FormDialog title={`${action} ${all}?`} action={action} disabled={disabled} submit={submit}>
      <p>{children}</p>
      {notes}
      {finished > 0 && <progress value={finished} max={subscribers.length} aria-label="Finished" />}
      <Warnings items={failures} />
      <Chips items={remaining.map(fullName)} />
    </FormDialog>
  );
}

export function UnpauseMany({ subscribers }: Selection) {
  const apply: Props["apply"] = ({ queue, name }) => send("POST", `${subscriberPath(queue, name)}/unpause`);
  return (
    <BulkDialog subscribers={subscribers} action="Unpause" done="Unpaused" apply={apply}>
      Delivery continues. Waiting messages keep their due times and attempts.
    </BulkDialog>
  );
}

export function ResumeMany({ subscribers }: Selection) {
  const apply: Props["apply"] = ({ queue, name }) => send("POST", `${subscriberPath(queue, name)}/resume`);
  return (
    <BulkDialog subscribers={subscribers} action="Resume" done="Resumed" apply={apply}>
      Every wait ends, and blocked or failing messages are retried from their first attempt.
    </BulkDialog>
  );
}

async function countSetAside(subscribers: ListedSubscriber[], signal: AbortSignal): Promise<number> {
  let letters = 0;
  for (const { queue, name } of subscribers) {
    if (signal.aborted) break;
    letters += (await get<DeadLetterCount>(`${subscriberPath(queue, name)}/dead-letter-count`)).set_aside ?? 0;
  }
  return letters;
}

export function RedriveMany({ subscribers }: Selection) {
  const apply: Props["apply"] = ({ queue, name, dead_letters }, closed) =>
    redrive({ path: subscriberPath(queue, name), name, total: dead_letters }, closed);
  const letters = sum(subscribers, (subscriber) => subscriber.dead_letters);
  const setAside = useLoader("set aside", (signal) => countSetAside(subscribers, signal), null);
  const notes = (
    <>
      <SetAsideNotice jobs={setAside.data} />
      <ErrorNotice error={setAside.error} />
    </>
  );
  return (
    <BulkDialog
      subscribers={subscribers}
      action="Redrive"
      done="Redrove the dead letters of"
      apply={apply}
      notes={notes}
      disabled={setAside.data === undefined && !setAside.error}
    >
      This pushes {plural(letters, "dead letter")} again. Each stays a dead letter until its subscriber accepts it.
    </BulkDialog>
  );
}
