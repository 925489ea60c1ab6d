import type { VNode } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { get } from "../api/client";
import { useGrants } from "../api/grants";
import type { MessageRef, Owner } from "../api/parts";
import { useLoader } from "../api/resource";
import type { Attempts, DeadLetterPage } from "../api/types";
import { listPath } from "../jobs/listing";
import { age } from "../lib/format";
import { jobPagePath, subscriberPath } from "../lib/paths";
import { storedJobId } from "../messages/reference";
import { Loaded } from "../ui/states";
import { Time } from "../ui/Time";
import { Trace } from "../ui/Trace";
import type { TaskRow } from "./rows";

type Failure = MessageRef & { job_id?: string | null; at: string; error?: string | null; trace?: string | null };

/** Attempts lose their traces to newer failures and to a restart, but a dead letter keeps its own. */
async function latestFailure(path: string, topic: string, readsLetters: boolean): Promise<Failure | null> {
  const { attempts } = await get<Attempts>(`${path}/attempts`, { topic, outcome: ["failed", "rejected"], limit: 1 });
  const attempt = attempts[0] ?? null;
  if (attempt?.trace || !readsLetters) return attempt;
  const [letter] = (await get<DeadLetterPage>(`${path}/dead-letters`, { topic, order: "newest", limit: 1 })).dead_letters;
  return letter && (letter.trace || !attempt) ? { ...letter, at: letter.since, error: letter.last_error } : attempt;
}

export function TaskDetails({ owner, task: { topic, figures } }: { owner: Owner; task: TaskRow }): VNode {
  const { queue, name } = owner;
  const path = subscriberPath(queue, name);
  const mayConsume = useGrants(queue)("consume");
  const readsLetters = mayConsume && !!figures?.dead_letters;
  // It is not polled, so that a trace stays while it is read.
  const key = topic && (figures?.last_error || readsLetters) ? `${path} ${topic}` : null;
  const failure = useLoader(key, () => latestFailure(path, topic ?? "", readsLetters), null);
  const element = useRef<HTMLDivElement>(null);
  useEffect(() => {
    element.current?.scrollIntoView({ block: "nearest" });
  }, [!failure.data]);
  const jobLink = (id: string): VNode => <a href={`#${jobPagePath(owner, id)}`}>{id}</a>;
  const describe = (found: Failure): VNode => (
    <>
      <p class="detail">
        Job {jobLink(found.job_id ?? storedJobId(found))} failed at <Time at={found.at} />:{" "}
        <code class="error">{found.error}</code>
      </p>
      {found.trace && <Trace text={found.trace} open />}
      {!mayConsume && (
        <p class="detail muted">
          Stack traces need the grant <code>consume:{queue}</code>.
        </p>
      )}
    </>
  );
  return (
    <div ref={element}>
      {!!figures?.workload?.ready_seconds && (
        <p class="detail">Its oldest job has waited for a worker for {age(figures.workload.ready_seconds)}.</p>
      )}
      {key && <Loaded from={failure}>{(found) => found && describe(found)}</Loaded>}
      <p class="detail links">
        <a href={`#${listPath(owner, { states: [], task: topic })}`}>Show jobs</a>
        <a href={`#${listPath(owner, { states: ["scheduled"], task: topic })}`}>Show scheduled jobs</a>
      </p>
    </div>
  );
}
