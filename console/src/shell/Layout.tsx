import { useLayoutEffect, useRef } from "preact/hooks";
import { hasStatus } from "../api/client";
import { allows } from "../api/grants";
import type { Session } from "../api/types";
import { JobPage } from "../jobs/JobPage";
import { useWindowEvent } from "../lib/events";
import { jobPagePath, TASK_SUBSCRIBER } from "../lib/paths";
import { useRoute, type Route } from "../lib/router";
import { FindPage } from "../messages/FindPage";
import { MessagePage } from "../messages/MessagePage";
import { BrokersPage } from "../overview/Brokers";
import { Cluster, useClusterPolling } from "../overview/cluster";
import { OverviewPage } from "../overview/OverviewPage";
import { QueuesPage } from "../overview/Queues";
import { SubscribersPage } from "../overview/SubscribersPage";
import { QueuePage } from "../queue/QueuePage";
import { SubscriberPage } from "../subscriber/SubscriberPage";
import { openDialog, Overlays } from "../ui/overlays";
import { Empty, Notice } from "../ui/states";
import { Finder } from "./Finder";
import { Sidebar } from "./Sidebar";

/** The key identifies the resource, so that a page keeps its state across its own tabs only. */
function pageFor({ segments, params }: Route, mayMonitor: boolean) {
  const [section, queue, tab, item, subtab, id = ""] = segments;
  if (!section) return mayMonitor ? <OverviewPage key="/" /> : <QueuesPage key="/queues" />;
  if (section === "brokers") return <BrokersPage key="/brokers" />;
  if (section === "subscribers") return <SubscribersPage key="/subscribers" />;
  if (section === "queues") {
    if (!queue) return <QueuesPage key="/queues" />;
    if (tab === "find") return <FindPage key={`${queue}?${params}`} queue={queue} text={params.get("job") ?? ""} />;
    if (tab === "jobs" && item) {
      const owner = { queue, name: params.get("subscriber") ?? TASK_SUBSCRIBER };
      return <JobPage key={jobPagePath(owner, item)} owner={owner} id={item} />;
    }
    if (!item) return <QueuePage key={queue} name={queue} tab={tab} params={params} />;
    if (tab === "subscribers")
      return <SubscriberPage key={`${queue}/${item}`} queue={queue} name={item} tab={subtab} params={params} />;
    if (tab === "partitions" && /^\d+:\d+$/.test(id))
      return <MessagePage key={segments.join("/")} queue={queue} partition={Number(item)} id={id} />;
  }
  return (
    <Empty icon="search" title="Page not found">
      <a href="#/">Go to the overview</a>
    </Empty>
  );
}

export function Layout({ session, onSignOut }: { session: Session; onSignOut: () => void }) {
  const route = useRoute();
  const cluster = useClusterPolling();
  const page = pageFor(route, allows(session.grants, "monitor"));
  const main = useRef<HTMLElement>(null);
  useLayoutEffect(() => {
    main.current?.focus();
    scrollTo(0, 0);
  }, [page.key]);

  const find = () => openDialog(<Finder current={route.segments[1]} />);
  useWindowEvent("keydown", (event: KeyboardEvent) => {
    const typing = (event.target as Element).matches("input, textarea, select");
    const isShortcut = event.ctrlKey || event.metaKey ? event.key === "k" : event.key === "/" && !typing;
    if (!isShortcut || document.querySelector("dialog")) return;
    event.preventDefault();
    find();
  });
  return (
    <Cluster.Provider value={cluster}>
      <div class="layout">
        <Sidebar session={session} section={route.segments[0] ?? ""} onFind={find} onSignOut={onSignOut} />
        <main class="stack" ref={main} tabIndex={-1}>
          {cluster.data && hasStatus(cluster.error, 0) && (
            <div class="disconnected" role="alert">
              <Notice tone="bad">The broker is not responding, so this page is out of date. Reconnecting…</Notice>
            </div>
          )}
          {page}
        </main>
      </div>
      <Overlays />
    </Cluster.Provider>
  );
}
