import type { ComponentChildren, VNode } from "preact";
import { useGrants } from "../api/grants";
import type { Content, Owner } from "../api/parts";
import { POLL_MS, useLoader } from "../api/resource";
import type { DeadLetter } from "../api/types";
import { count, timeOfId } from "../lib/format";
import { jobPagePath, subscriberPath } from "../lib/paths";
import { keyOf, topicOf } from "../messages/content";
import { Attempt, Deliveries } from "../messages/Deliveries";
import { Payload } from "../messages/Payload";
import { storedJobId } from "../messages/reference";
import { Resend } from "../messages/Resend";
import { GrantButton } from "../ui/GrantButton";
import { Card, Facts, PageHeader } from "../ui/layout";
import { openDialog } from "../ui/overlays";
import { ErrorNotice, Loaded, Notice } from "../ui/states";
import { Time } from "../ui/Time";
import { Trace } from "../ui/Trace";
import { ChangeButtons } from "./ChangeJobs";
import { readDetails, readLetter, readMessage, type JobDetails } from "./details";
import { listPath } from "./listing";
import { describeReason, LISTED_STATES } from "./states";

interface Props {
  owner: Owner;
  details: JobDetails;
}

/** The one page of a job, in whichever state it is. */
export function JobPage({ owner, id }: { owner: Owner; id: string }): VNode {
  const { queue, name } = owner;
  const job = useLoader(jobPagePath(owner, id), () => readDetails(owner, id), POLL_MS);
  const status = job.data?.status;
  const states = LISTED_STATES.filter((state) => state === status?.state);
  return (
    <>
      <PageHeader
        title={`Job ${job.data?.explanation.job_id ?? id}`}
        state={status?.state}
        parents={[
          ["Queues", "/queues"],
          [queue, subscriberPath(queue, name)],
          ["Jobs", listPath(owner, { states })],
        ]}
      >
        {status && <ChangeButtons owner={owner} jobs={[status]} />}
        {job.data && <RunAgain owner={owner} details={job.data} />}
      </PageHeader>
      <Loaded from={job}>{(details) => <Body owner={owner} details={details} />}</Loaded>
    </>
  );
}

function RunAgain({ owner, details: { status, explanation } }: Props): VNode | null {
  if (status.state !== "succeeded" || explanation.state !== "stored") return null;
  const dialog = <Resend {...owner} partition={explanation.partition} id={explanation.id} />;
  return (
    <GrantButton needs={{ action: "admin", queue: owner.queue }} onClick={() => openDialog(dialog)}>
      Send again
    </GrantButton>
  );
}

function Body({ owner, details }: Props): VNode {
  const { queue, name } = owner;
  const { status, explanation, delivery } = details;
  const mayConsume = useGrants(queue)("consume");
  const message = useLoader(mayConsume ? explanation.state : null, () => readMessage(queue, details), null);
  const letterKey = mayConsume && status.state === "dead" ? (delivery?.letter ?? null) : null;
  const letter = useLoader(letterKey, () => readLetter(owner, details), null);
  const content = message.data ?? letter.data;
  const others = explanation.subscriptions.filter((other) => other.name !== name);
  return (
    <>
      <Summary owner={owner} details={details} content={content} />
      <Failure owner={owner} details={details} letter={letter.data} />
      <ErrorNotice error={message.error ?? letter.error} />
      {content && (
        <Card title="Arguments">
          <Payload message={content} isJob />
        </Card>
      )}
      {!mayConsume && (
        <p class="muted">
          Arguments, keys and stack traces need the grant <code>consume:{queue}</code>.
        </p>
      )}
      {!!delivery?.calls.length && (
        <Card title="Attempts">
          <ol class="timeline">
            {delivery.calls.map((call) => (
              <Attempt key={`${call.time} ${call.attempt}`} call={call} />
            ))}
          </ol>
        </Card>
      )}
      <Deliveries queue={queue} partition={explanation.partition} id={explanation.id} statuses={others} />
    </>
  );
}

function Summary({ owner, details: { status, explanation, delivery }, content }: Props & { content?: Content }): VNode {
  const task = explanation.topic ?? (content && topicOf(content));
  const key = content && keyOf(content);
  const listed = (text: string, filter: { task?: string; key?: string }): VNode => (
    <a href={`#${listPath(owner, { states: [], ...filter })}`}>{text}</a>
  );
  const time = (at?: string | number | null): VNode | undefined => (at ? <Time at={at} /> : undefined);
  const isOpen = ["queued", "retrying", "skipped", "unknown"].includes(status.state);
  const sentence = isOpen && (delivery?.text ?? explanation.text);
  const behind = delivery?.behind && storedJobId({ partition: explanation.partition, id: delivery.behind });
  const reason = (status.reason || sentence) && (
    <>
      {status.reason && describeReason(status.reason)}
      {sentence && <p class="muted">{sentence}</p>}
      {behind && <a href={`#${jobPagePath(owner, behind)}`}>Open the job that it waits for</a>}
    </>
  );
  const items: [string, ComponentChildren][] = [
    ["Task", task && listed(task, { task })],
    ["Key", key && listed(key, { key })],
    ["Reason", reason],
    ["Queued", time(timeOfId(explanation.id))],
    ["Started", time(status.started_at)],
    ["Ended", time(status.finished_at)],
    ["Due", time(status.due_at)],
    ["Attempts", count(status.attempts)],
    ["Worker", status.worker && <code>{status.worker}</code>],
  ];
  return (
    <section class="card" aria-label="Summary">
      <Facts items={items.filter(([, value]) => value)} />
    </section>
  );
}

function Failure({ details: { status, delivery }, letter }: Props & { letter?: DeadLetter }): VNode | null {
  const error = letter?.last_error ?? status.error;
  if (!error) return null;
  const trace = letter?.trace ?? delivery?.calls.findLast(({ outcome }) => outcome === "failed" || outcome === "rejected")?.trace;
  return (
    <Card title="Last error">
      <Notice tone="bad">
        <code class="error">{error}</code>
      </Notice>
      {trace && (
        <div class="detail">
          <Trace text={trace} open />
        </div>
      )}
    </Card>
  );
}
