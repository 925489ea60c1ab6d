import type { VNode } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { get } from "../api/client";
import { useGrants } from "../api/grants";
import type { MessageRef } from "../api/parts";
import { useLoader } from "../api/resource";
import type { Attempts, DeadLetterPage } from "../api/types";
import { age } from "../lib/format";
import { messagePath, queryString, subscriberPath } from "../lib/paths";
import { SetAsideButton } from "../subscriber/SetAside";
import { Loaded } from "../ui/states";
import { Time } from "../ui/Time";
import { Trace } from "../ui/Trace";
import type { TaskRow } from "./rows";

/** Enough to look past a few deferrals, which are listed among a topic's attempts too. */
const ATTEMPTS = 20;

type Failure = MessageRef & { at: string; error?: string | null; trace?: string | null };

/** Attempts lose their traces to newer failures and to a restart, but a dead letter keeps its own. */
async function latestFailure(path: string, topic: string, readsLetters: boolean): Promise<Failure | null> {
  const { attempts } = await get<Attempts>(`${path}/attempts`, { topic, limit: ATTEMPTS });
  const attempt = attempts.find(({ outcome }) => outcome === "failed" || outcome === "rejected") ?? null;
  if (attempt?.trace || !readsLetters) return attempt;
  const [letter] = (await get<DeadLetterPage>(`${path}/dead-letters`, { topic, order: "newest", limit: 1 })).dead_letters;
  return letter && (letter.trace || !attempt) ? { ...letter, at: letter.since, error: letter.last_error } : attempt;
}

export function TaskDetails({ queue, name, task: { topic, figures } }: { queue: string; name: string; task: TaskRow }): VNode {
  const path = subscriberPath(queue, name);
  const mayConsume = useGrants(queue)("consume");
  const isAdmin = useGrants(queue)("admin");
  const readsLetters = mayConsume && !!figures?.dead_letters;
  // It is not polled, so that a trace stays while it is read.
  const key = topic && (figures?.last_error || readsLetters) ? `${path} ${topic}` : null;
  const failure = useLoader(key, () => latestFailure(path, topic ?? "", readsLetters), null);
  const element = useRef<HTMLDivElement>(null);
  useEffect(() => {
    element.current?.scrollIntoView({ block: "nearest" });
  }, [!failure.data]);
  const link = (tab: string, label: string): VNode => <a href={`#${path}/${tab}${queryString({ topic })}`}>{label}</a>;
  const describe = (found: Failure): VNode => (
    <>
      <p class="detail">
        Job <a href={`#${messagePath(queue, found)}`}>{found.id}</a> failed at <Time at={found.at} />: <code>{found.error}</code>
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
        <p class="detail">The oldest ready job has been due for {age(figures.workload.ready_seconds)}.</p>
      )}
      {key && <Loaded from={failure}>{(found) => found && describe(found)}</Loaded>}
      <p class="detail links">
        {link("jobs", "Show jobs")}
        {link("attempts", "Show failed attempts")}
        {link("dead-letters", "Show dead letters")}
        {isAdmin && topic && <SetAsideButton queue={queue} name={name} selector={{ topic }} />}
      </p>
    </div>
  );
}
