import type { VNode } from "preact";
import { useGrants } from "../api/grants";
import type { MessageRef } from "../api/parts";
import { useResource, type Resource } from "../api/resource";
import type { Explanation, Message } from "../api/types";
import { jobPagePath, messagePath, queuePath } from "../lib/paths";
import { Redirect } from "../lib/router";
import { useTaskSubscriber } from "../tasks/subscribers";
import { Card, PageHeader } from "../ui/layout";
import { Empty, Loaded, Loading, Notice, Restricted } from "../ui/states";
import { Deliveries, isFiltered, outcomeOf } from "./Deliveries";
import { Payload } from "./Payload";
import { storedJobId } from "./reference";

type Props = MessageRef & { queue: string };

/** A message that workers run is shown as a job. */
export function MessagePage(props: Props): VNode {
  const { queue } = props;
  const name = useTaskSubscriber(queue);
  const explanation = useResource<Explanation>(`${messagePath(queue, props)}/explain`);
  if (name === undefined || (name && !explanation.data && !explanation.error)) return <Loading />;
  const delivery = explanation.data?.subscriptions.find((status) => status.name === name);
  if (name && explanation.data && !(delivery && isFiltered(delivery)))
    return <Redirect to={jobPagePath({ queue, name }, storedJobId(props))} />;
  return <Details {...props} explanation={explanation} />;
}

function Details({ explanation, ...props }: Props & { explanation: Resource<Explanation> }): VNode {
  const { queue, id } = props;
  const path = messagePath(queue, props);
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
        state={explanation.data && outcomeOf(explanation.data)}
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
            <Deliveries {...props} statuses={subscriptions} />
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
