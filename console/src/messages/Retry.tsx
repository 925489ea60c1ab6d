import type { VNode } from "preact";
import { send } from "../api/client";
import { useGrants } from "../api/grants";
import type { MessageRef } from "../api/parts";
import type { DeliveryStatus } from "../api/types";
import { subscriberPath } from "../lib/paths";
import { RunNowButton } from "../subscriber/JobActions";
import { Redrive } from "../subscriber/Redrive";
import { FormDialog } from "../ui/FormDialog";
import { openDialog } from "../ui/overlays";
import { Resend } from "./Resend";

const RESENDABLE = ["delivered", "redriven", "below_checkpoint"];
/** The reasons to wait that end at a time. */
const TIMED = ["retrying", "failing", "busy"];

function Resume({ queue, name }: { queue: string; name: string }): VNode {
  const submit = (): Promise<string> => send("POST", `${subscriberPath(queue, name)}/resume`).then(() => `Resumed ${name}.`);
  return (
    <FormDialog title={`Resume ${name}?`} action="Resume" submit={submit}>
      <p>Every message that blocks {name} is retried from its first attempt, not only this one. All other waits end too.</p>
    </FormDialog>
  );
}

/** The button that runs a message again, if its state has one. */
export function Retry({ queue, partition, id, status }: MessageRef & { queue: string; status: DeliveryStatus }): VNode | null {
  const { name, state, reason } = status;
  const button = (label: string, dialog: VNode): VNode => <button onClick={() => openDialog(dialog)}>{label}</button>;
  if (!useGrants(queue)("admin")) return null;
  if (state === "dead_lettered") {
    const path = subscriberPath(queue, name);
    return button("Redrive", <Redrive path={path} name={name} total={1} letters={[{ partition, id }]} />);
  }
  if (reason === "blocked") return button("Resume", <Resume queue={queue} name={name} />);
  if (TIMED.includes(reason ?? "") && !status.behind)
    return <RunNowButton queue={queue} name={name} partition={partition} id={id} />;
  if (RESENDABLE.includes(state)) return button("Send again", <Resend queue={queue} name={name} partition={partition} id={id} />);
  return null;
}
