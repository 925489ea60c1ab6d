import type { RenderableProps } from "preact";
import { useState } from "preact/hooks";
import { send, toError } from "../api/client";
import type { ListedSubscriber } from "../api/types";
import { plural, sum } from "../lib/format";
import { subscriberPath } from "../lib/paths";
import { FormDialog } from "../ui/FormDialog";
import { Chips } from "../ui/layout";
import { Warnings } from "../ui/states";
import { redrive } from "./Redrive";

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
}

export const fullName = ({ queue, name }: { queue: string; name: string }) => `${queue} / ${name}`;

/** A failure does not stop the other subscribers, and submitting again repeats only those that failed. */
function BulkDialog({ subscribers, action, done, apply, children }: RenderableProps<Props>) {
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
    <FormDialog title={`${action} ${all}?`} action={action} submit={submit}>
      <p>{children}</p>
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

export function RedriveMany({ subscribers }: Selection) {
  const apply: Props["apply"] = ({ queue, name, dead_letters }, closed) =>
    redrive({ path: subscriberPath(queue, name), name, total: dead_letters }, closed);
  const letters = sum(subscribers, (subscriber) => subscriber.dead_letters);
  return (
    <BulkDialog subscribers={subscribers} action="Redrive" done="Redrove the dead letters of" apply={apply}>
      This pushes {plural(letters, "dead letter")} again. Each stays a dead letter until its subscriber accepts it.
    </BulkDialog>
  );
}
