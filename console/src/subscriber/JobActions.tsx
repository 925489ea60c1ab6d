import type { VNode } from "preact";
import { send, toError } from "../api/client";
import type { MessageRef } from "../api/parts";
import { refresh } from "../api/resource";
import type { Interrupted, ResumedMessage } from "../api/types";
import { subscriberPath } from "../lib/paths";
import { FormDialog } from "../ui/FormDialog";
import { openDialog, toast } from "../ui/overlays";

type Props = MessageRef & { queue: string; name: string };

export function StopButton({ queue, name, partition, id }: Props): VNode {
  const submit = async (): Promise<string> => {
    const { messages, remaining } = await send<Interrupted>("POST", `${subscriberPath(queue, name)}/interrupt`, {
      partition,
      id,
    });
    if (!messages) return `Job ${id} had already finished.`;
    return `Stopped job ${id}, which ${remaining ? "will become" : "is now"} a dead letter.`;
  };
  const dialog = (
    <FormDialog title={`Stop job ${id}?`} action="Stop" danger submit={submit}>
      <p>It becomes a dead letter of {name}, which you can redrive later. If it is running, its worker is told to cancel it.</p>
    </FormDialog>
  );
  return <button onClick={() => openDialog(dialog)}>Stop</button>;
}

export function RunNowButton({ queue, name, partition, id }: Props): VNode {
  const run = async (): Promise<void> => {
    try {
      const { waits } = await send<ResumedMessage>("POST", `${subscriberPath(queue, name)}/resume-message`, { partition, id });
      if (waits) toast(`Job ${id} is due now.`);
      else toast(`Job ${id} has no wait of its own to end.`, "warn");
    } catch (error) {
      toast(toError(error).message, "bad");
    }
    refresh();
  };
  return <button onClick={run}>Run now</button>;
}
