import type { Session } from "../api/types";
import { count } from "../lib/format";
import { useCluster } from "../overview/cluster";
import { toIncidents } from "../problems/incidents";
import { needsAttention } from "../problems/Problems";
import { Icon } from "../ui/Icon";
import { toggleTheme } from "./theme";

interface Props {
  session: Session;
  section: string;
  onFind: () => void;
  onSignOut: () => void;
}

export function Sidebar({ session, section, onFind, onSignOut }: Props) {
  const problems = toIncidents(useCluster().data?.problems ?? []).filter(needsAttention).length;
  const link = (target: string) => ({ href: `#/${target}`, "aria-current": target === section && ("page" as const) });
  const readOnly = session.grants.every((grant) => grant.startsWith("monitor:"));
  return (
    <aside class="sidebar">
      <a class="brand" href="#/">
        <Icon name="logo" />
        HQueue
      </a>
      <button class="find" aria-label="Find a queue, subscriber or job" onClick={onFind}>
        <Icon name="search" />
        <span class="wide">Find</span>
        <kbd class="wide">/</kbd>
      </button>
      <nav aria-label="Main">
        <a {...link("")}>
          <Icon name="overview" />
          Overview
          {!!problems && (
            <span class="count" title="Problems">
              {count(problems)}
            </span>
          )}
        </a>
        <a {...link("queues")}>
          <Icon name="queues" />
          Queues
        </a>
        <a {...link("subscribers")}>
          <Icon name="subscribers" />
          Subscribers
        </a>
        <a {...link("brokers")}>
          <Icon name="brokers" />
          Brokers
        </a>
      </nav>
      <button aria-label="Switch theme" onClick={toggleTheme}>
        <Icon name="theme" />
        <span class="wide">Switch theme</span>
      </button>
      {session.secured && (
        <button aria-label="Sign out" onClick={onSignOut}>
          <Icon name="exit" />
          <span class="wide">Sign out</span>
        </button>
      )}
      <footer class="wide">
        {session.secured && (
          <strong title={session.grants.join("\n")}>
            {session.principal}
            {readOnly && " (read-only)"}
          </strong>
        )}
        <span title={session.broker}>{session.broker}</span>
        <span>Version {session.version}</span>
      </footer>
    </aside>
  );
}
