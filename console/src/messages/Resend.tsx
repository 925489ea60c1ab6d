import { send } from "../api/client";
import type { MessageRef } from "../api/parts";
import type { Resent } from "../api/types";
import { subscriberPath } from "../lib/paths";
import { FormDialog } from "../ui/FormDialog";

export function Resend({ queue, name, partition, id }: MessageRef & { queue: string; name: string }) {
  const submit = async (_: unknown, closed: AbortSignal) => {
    while (!closed.aborted) {
      const { accepted, running, error } = await send<Resent>("POST", `${subscriberPath(queue, name)}/resend`, { partition, id });
      if (accepted) return `${name} accepted the message.`;
      if (!running) throw new Error(error ?? `${name} did not accept the message.`);
    }
    return `${name} is still working on the message.`;
  };
  return (
    <FormDialog title={`Send ${id} again?`} action="Send" submit={submit}>
      <p>The message is pushed to {name} once more, outside its partition's order.</p>
    </FormDialog>
  );
}
