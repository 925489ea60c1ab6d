import type { VNode } from "preact";
import { useGrants } from "../api/grants";
import { useResource } from "../api/resource";
import type { MessageRef } from "../api/parts";
import type { Call, DeliveryStatus, Explanation, Message } from "../api/types";
import { age, plural, timeOfId } from "../lib/format";
import { messagePath, queuePath, subscriberPath } from "../lib/paths";
import { StopButton } from "../subscriber/JobActions";
import { Badge, toneOf } from "../ui/Badge";
import { Card, Chips, PageHeader } from "../ui/layout";
import { Empty, Loaded, Notice, Restricted } from "../ui/states";
import { Time } from "../ui/Time";
import { Trace } from "../ui/Trace";
import { Payload } from "./Payload";
import { Retry } from "./Retry";

type Props = MessageRef & { queue: string };

const undeliveredFirst = (a: DeliveryStatus, b: DeliveryStatus) =>
  Number(a.state === "delivered") - Number(b.state === "delivered");

/** A broker before 0.1.5 reports no outcome. */
const stateOf = ({ outcome, state }: Explanation | DeliveryStatus): string => outcome ?? state;

const isFiltered = ({ state, calls }: DeliveryStatus): boolean => state === "filtered" && !calls.length;

export function MessagePage(props: Props) {
  const { queue, id } = props;
  const path = messagePath(queue, props);
  const explanation = useResource<Explanation>(`${path}/explain`);
  const stored = explanation.data?.state === "stored";
  const message = useResource<Message>(useGrants(queue)("consume") && stored ? path : null, null);
  const content = (
    <Restricted action="consume" queue={queue}>
      <Card title="Content">
        <Loaded from={message}>{(loaded) => <Payload message={loaded} />}</Loaded>
      </Card>
    </Restricted>
  );
  return (
    <>
      <PageHeader
        title={`Message ${id}`}
        state={explanation.data && stateOf(explanation.data)}
        parents={[
          ["Queues", "/queues"],
          [queue, `${queuePath(queue)}/messages`],
        ]}
      >
        {explanation.data?.job_id && (
          <p>
            <span class="muted">Job id</span> <code class="job-id">{explanation.data.job_id}</code>
          </p>
        )}
      </PageHeader>
      <Loaded from={explanation}>
        {({ text, subscriptions }) => (
          <>
            {stored ? content : <Notice tone="warn">{text}</Notice>}
            {subscriptions
              .filter((status) => !isFiltered(status))
              .toSorted(undeliveredFirst)
              .map((status) => (
                <Timeline key={status.name} {...props} status={status} />
              ))}
            <Filtered names={subscriptions.filter(isFiltered).map(({ name }) => name)} />
            {stored && !subscriptions.length && (
              <Empty title="No deliveries">
                <p>This queue has no subscribers.</p>
              </Empty>
            )}
          </>
        )}
      </Loaded>
    </>
  );
}

function Filtered({ names }: { names: string[] }): VNode | null {
  if (!names.length) return null;
  return (
    <details class="card folded">
      <summary>Filtered out by {plural(names.length, "subscriber")}</summary>
      <Chips items={names} />
    </details>
  );
}

function Attempt({ call, published }: { call: Call; published: number }): VNode {
  const { time, attempt, endpoint, duration_ms, outcome, result, trace } = call;
  return (
    <li class={outcome ? toneOf(outcome) : undefined}>
      <Time at={time} />
      <div>
        <strong>{attempt ? `Attempt ${attempt}` : "Call"}</strong> to <code>{endpoint}</code>{" "}
        {duration_ms != null && `took ${age(duration_ms / 1000)} `}
        <span class="muted">({age(Math.max(0, Date.parse(time) - published) / 1000)} after publishing)</span>
        <p>{result}</p>
        {trace && <Trace text={trace} />}
      </div>
    </li>
  );
}

function Timeline({ queue, partition, id, status }: Props & { status: DeliveryStatus }) {
  const published = timeOfId(id);
  const subscriber = `#${subscriberPath(queue, status.name)}`;
  const link =
    status.state === "dead_lettered" ? (
      <a href={`${subscriber}/dead-letters`}>Open dead letters</a>
    ) : (
      <a href={subscriber}>Open subscriber</a>
    );
  const state = stateOf(status);
  const mayStop = useGrants(queue)("admin") && ["in_flight", "waiting"].includes(status.state);
  const actions = (
    <>
      {link}
      <Retry queue={queue} partition={partition} id={id} status={status} />
      {mayStop && <StopButton queue={queue} name={status.name} partition={partition} id={id} />}
    </>
  );
  return (
    <Card title={`Delivery to ${status.name}`} actions={actions}>
      <ol class="timeline">
        <li>
          <Time at={published} />
          <div>
            <strong>Published</strong> to partition {partition}
          </div>
        </li>
        {status.calls.map((call) => (
          <Attempt key={`${call.time} ${call.attempt}`} call={call} published={published} />
        ))}
        <li class={toneOf(state)}>
          <span>Now</span>
          <div>
            <Badge state={state} /> {status.reason === "blocked" && <Badge state="blocked" />}
            <p>{status.text}</p>
            {status.behind && (
              <a href={`#${messagePath(queue, { partition, id: status.behind })}`}>Open the message it is waiting for</a>
            )}
          </div>
        </li>
      </ol>
    </Card>
  );
}
