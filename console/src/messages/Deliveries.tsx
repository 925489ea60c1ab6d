// What has become of a message with each subscriber.
import type { VNode } from "preact";
import { useGrants } from "../api/grants";
import type { MessageRef } from "../api/parts";
import type { Call, DeliveryStatus, Explanation } from "../api/types";
import { age, plural, timeOfId } from "../lib/format";
import { messagePath, subscriberPath } from "../lib/paths";
import { StopButton } from "../subscriber/JobActions";
import { Badge, toneOf } from "../ui/Badge";
import { Card, Chips } from "../ui/layout";
import { Time } from "../ui/Time";
import { Trace } from "../ui/Trace";
import { Retry } from "./Retry";

type Props = MessageRef & { queue: string };

const undeliveredFirst = (a: DeliveryStatus, b: DeliveryStatus) =>
  Number(a.state === "delivered") - Number(b.state === "delivered");

/** The broker always sets the outcome, although its schema marks it as optional. */
export const outcomeOf = ({ outcome }: Explanation | DeliveryStatus): string => outcome!;

export const isFiltered = ({ state, calls }: DeliveryStatus): boolean => state === "filtered" && !calls.length;

export const Deliveries = ({ statuses, ...message }: Props & { statuses: DeliveryStatus[] }): VNode => (
  <>
    {statuses
      .filter((status) => !isFiltered(status))
      .toSorted(undeliveredFirst)
      .map((status) => (
        <Timeline key={status.name} {...message} status={status} />
      ))}
    <Filtered names={statuses.filter(isFiltered).map(({ name }) => name)} />
  </>
);

function Filtered({ names }: { names: string[] }): VNode | null {
  if (!names.length) return null;
  return (
    <details class="card folded">
      <summary>Filtered out by {plural(names.length, "subscriber")}</summary>
      <Chips items={names} />
    </details>
  );
}

export function Attempt({ call, published }: { call: Call; published?: number }): VNode {
  const { time, attempt, endpoint, duration_ms, outcome, result, trace } = call;
  return (
    <li class={outcome ? toneOf(outcome) : undefined}>
      <Time at={time} />
      <div>
        <strong>{attempt ? `Attempt ${attempt}` : "Call"}</strong> to <code>{endpoint}</code>{" "}
        {duration_ms != null && `took ${age(duration_ms / 1000)} `}
        {published && <span class="muted">({age(Math.max(0, Date.parse(time) - published) / 1000)} after publishing)</span>}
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
  const state = outcomeOf(status);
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
