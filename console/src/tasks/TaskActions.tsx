import type { VNode } from "preact";
import { send } from "../api/client";
import { subscriberPath } from "../lib/paths";
import { Redrive } from "../subscriber/Redrive";
import { openDialog, report } from "../ui/overlays";
import type { TaskRow } from "./rows";

export function TaskActions({ queue, name, task }: { queue: string; name: string; task: TaskRow }): VNode | null {
  const { label, topic, figures, isPaused } = task;
  if (!topic) return null;
  const path = subscriberPath(queue, name);
  const letters = figures?.dead_letters ?? 0;
  const post = (action: string, done: string) => () =>
    report(send("POST", `${path}/${action}`, { topics: [topic] }), `${done} ${label}.`);
  const redrive = (
    <Redrive path={path} name={name} total={letters} filter={{ topic }} pausedTopic={isPaused ? topic : undefined} />
  );
  return (
    <div class="row-actions">
      {letters > 0 && <button onClick={() => openDialog(redrive)}>Redrive</button>}
      {isPaused ? (
        <button onClick={post("unpause-topics", "Unpaused")}>Unpause</button>
      ) : (
        <button onClick={post("pause-topics", "Paused")}>Pause</button>
      )}
    </div>
  );
}
