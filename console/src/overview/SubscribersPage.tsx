import { useResource } from "../api/resource";
import type { AllSubscribers } from "../api/types";
import { SubscriberList } from "../subscriber/SubscriberList";
import { PageHeader } from "../ui/layout";
import { Loaded, Notice } from "../ui/states";

const LIST_POLL_MS = 5000;

export const SubscribersPage = () => (
  <>
    <PageHeader title="Subscribers" />
    <Loaded from={useResource<AllSubscribers>("/subscribers", LIST_POLL_MS)}>
      {({ subscribers, unavailable }) => (
        <>
          {unavailable.length > 0 && (
            <Notice tone="warn">The subscribers of these queues could not be listed: {unavailable.join(", ")}</Notice>
          )}
          <SubscriberList title="All subscribers" rows={subscribers} showsQueue />
        </>
      )}
    </Loaded>
  </>
);
