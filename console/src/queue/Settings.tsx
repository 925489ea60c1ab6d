import type { ComponentChildren, VNode } from "preact";
import { send } from "../api/client";
import { useGrants } from "../api/grants";
import { useResource } from "../api/resource";
import type { QueueDescription, QueueStatus } from "../api/types";
import { bytes, count, NONE, plural } from "../lib/format";
import { queuePath } from "../lib/paths";
import { navigate } from "../lib/router";
import { formatDuration } from "../lib/units";
import { FormDialog } from "../ui/FormDialog";
import { Card, Facts } from "../ui/layout";
import { openDialog, report } from "../ui/overlays";
import { Time } from "../ui/Time";
import { AlterQueue, compressionOf, dedupWindowOf, FULL_POLICIES, policyOf } from "./QueueForms";

const DISABLE = "A disabled queue rejects new messages and suspends delivery. Its messages can still be read.";
const TRUNCATE =
  "Truncating permanently deletes all messages, including delayed ones and schedules. Subscribers and dead letters are kept.";
const DROP = "Dropping permanently deletes the queue with its messages, subscribers and dead letters.";

export function Settings({ queue }: { queue: QueueDescription }) {
  const isAdmin = useGrants(queue.name)("admin");
  return (
    <>
      <Card title="Settings" actions={isAdmin && <button onClick={() => openDialog(<AlterQueue queue={queue} />)}>Edit</button>}>
        <Facts
          items={[
            ["Partitions", count(queue.partitions)],
            ["TTL", formatDuration(queue.ttl_seconds * 1000)],
            ["Size limit", queue.max_bytes ? bytes(queue.max_bytes) : "None"],
            ["When full", queue.max_bytes ? FULL_POLICIES[policyOf(queue)] : NONE],
            ["Deduplication window", formatDuration(dedupWindowOf(queue))],
            ["Compression", compressionOf(queue)],
            ["Created", <Time at={queue.created} />],
            ...Object.entries({ ...queue.configuration, ...queue.stored }),
          ]}
        />
      </Card>
      {isAdmin && <DangerZone {...queue} />}
    </>
  );
}

function TruncateEffect({ queue }: { queue: string }): VNode {
  const schedules = useResource<QueueStatus>(`${queuePath(queue)}/status?limit=0`).data?.schedules;
  return (
    <>
      {TRUNCATE} {!!schedules && <strong>This deletes {plural(schedules, "schedule")}.</strong>}
    </>
  );
}

function DangerZone({ name, state }: QueueDescription) {
  const post = (action: string) => send("POST", `${queuePath(name)}/${action}`);
  const confirm = (action: string, effect: ComponentChildren, submit: () => Promise<string>, confirmName?: string) => () =>
    openDialog(
      <FormDialog title={`${action} ${name}?`} action={action} danger confirmName={confirmName} submit={submit}>
        <p>{effect}</p>
      </FormDialog>,
    );
  const disable = () => post("disable").then(() => `Disabled ${name}.`);
  const truncate = () => post("truncate").then(() => `Truncated ${name}.`);
  const drop = async () => {
    await send("DELETE", queuePath(name));
    navigate("/queues");
    return `Dropped ${name}.`;
  };
  const enabled = state === "enabled";
  return (
    <Card title="Danger zone">
      <div class="setting">
        <p>{DISABLE}</p>
        {enabled ? (
          <button class="danger" onClick={confirm("Disable", DISABLE, disable)}>
            Disable
          </button>
        ) : (
          <button onClick={() => report(post("enable"), `Enabled ${name}.`)}>Enable</button>
        )}
      </div>
      <div class="setting">
        <p>{TRUNCATE}</p>
        <button class="danger" onClick={confirm("Truncate", <TruncateEffect queue={name} />, truncate, name)}>
          Truncate
        </button>
      </div>
      <div class="setting">
        <p>
          {DROP} {enabled && "Disable it first."}
        </p>
        <button class="danger" disabled={enabled} onClick={confirm("Drop", DROP, drop, name)}>
          Drop
        </button>
      </div>
    </Card>
  );
}
