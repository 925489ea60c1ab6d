import { useResource } from "../api/resource";
import type { AllSubscribers } from "../api/types";
import { LIST_POLL_MS, LISTED, SubscriberList } from "../subscriber/SubscriberList";
import { PageHeader } from "../ui/layout";
import { Loaded, Notice } from "../ui/states";

export const SubscribersPage = () => (
  <>
    <PageHeader title="Subscribers" />
    <Loaded from={useResource<AllSubscribers>(`/subscribers?limit=${LISTED}`, LIST_POLL_MS)}>
      {({ subscribers, unavailable, totals }) => (
        <>
          {unavailable.length > 0 && (
            <Notice tone="warn">The subscribers of these queues could not be listed: {unavailable.join(", ")}</Notice>
          )}
          <SubscriberList title="All subscribers" rows={subscribers} total={totals.subscribers} />
        </>
      )}
    </Loaded>
  </>
);
