import { useGrants } from "../api/grants";
import { useResource } from "../api/resource";
import type { MessageRef } from "../api/parts";
import type { DeliveryStatus, Explanation, Message } from "../api/types";
import { age, timeOfId } from "../lib/format";
import { messagePath, queuePath, subscriberPath } from "../lib/paths";
import { StopButton } from "../subscriber/JobActions";
import { Badge, toneOf } from "../ui/Badge";
import { Card, PageHeader } from "../ui/layout";
import { Empty, Loaded, Notice, Restricted } from "../ui/states";
import { Time } from "../ui/Time";
import { Trace } from "../ui/Trace";
import { Payload } from "./Payload";
import { Retry } from "./Retry";

type Props = MessageRef & { queue: string };

const undeliveredFirst = (a: DeliveryStatus, b: DeliveryStatus) =>
  Number(a.state === "delivered") - Number(b.state === "delivered");

const stateOf = ({ state, reason }: DeliveryStatus): string => (reason === "blocked" ? reason : state);

/** A failed delivery matters more than that the message is stored. */
const headline = ({ state, subscriptions }: Explanation): string =>
  subscriptions.map(stateOf).find((each) => toneOf(each) === "bad") ?? state;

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
        state={explanation.data && headline(explanation.data)}
        parents={[
          ["Queues", "/queues"],
          [queue, `${queuePath(queue)}/messages`],
        ]}
      />
      <Loaded from={explanation}>
        {({ text, subscriptions }) => (
          <>
            {stored ? content : <Notice tone="warn">{text}</Notice>}
            {subscriptions.toSorted(undeliveredFirst).map((status) => (
              <Timeline key={status.name} {...props} status={status} />
            ))}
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
        {status.calls.map(({ time, attempt, endpoint, result, trace }) => (
          <li key={`${time} ${attempt}`}>
            <Time at={time} />
            <div>
              <strong>{attempt ? `Attempt ${attempt}` : "Call"}</strong> to <code>{endpoint}</code>{" "}
              <span class="muted">+{age(Math.max(0, Date.parse(time) - published) / 1000)}</span>
              <p>{result}</p>
              {trace && <Trace text={trace} />}
            </div>
          </li>
        ))}
        <li class={toneOf(state)}>
          <span>Now</span>
          <div>
            <Badge state={state} />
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
