import type { VNode } from "preact";
import { send } from "../api/client";
import type { Owner } from "../api/parts";
import { ChangeAllButton } from "../jobs/ChangeAll";
import { subscriberPath } from "../lib/paths";
import { GrantButton } from "../ui/GrantButton";
import { report } from "../ui/overlays";
import type { TaskRow } from "./rows";

export function TaskActions({ owner, task }: { owner: Owner; task: TaskRow }): VNode | null {
  const { label, topic, figures, isPaused } = task;
  if (!topic) return null;
  const { ready = 0, waiting = 0 } = figures?.workload ?? {};
  const path = `${subscriberPath(owner.queue, owner.name)}/${isPaused ? "unpause-topics" : "pause-topics"}`;
  const toggle = (): Promise<void> =>
    report(send("POST", path, { topics: [topic] }), `${isPaused ? "Unpaused" : "Paused"} ${label}.`);
  const all = { owner, selectors: [{ topic }], isPaused };
  return (
    <div class="row-actions">
      {(!!figures?.dead_letters || (waiting > 0 && !isPaused)) && <ChangeAllButton verb="retry" {...all} />}
      {ready + waiting > 0 && <ChangeAllButton verb="cancel" {...all} />}
      <GrantButton needs={{ action: "operate", queue: owner.queue }} onClick={toggle}>
        {isPaused ? "Unpause" : "Pause"}
      </GrantButton>
    </div>
  );
}
