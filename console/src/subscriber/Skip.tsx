import { useRef } from "preact/hooks";
import { send } from "../api/client";
import type { MessageRef } from "../api/parts";
import type { Skipped } from "../api/types";
import type { FormValues } from "../lib/form";
import { subscriberPath } from "../lib/paths";
import { parsePartitions } from "../lib/units";
import { Field } from "../ui/Field";
import { FormDialog } from "../ui/FormDialog";

const skip = (queue: string, name: string, message?: MessageRef) =>
  send<Skipped>("POST", `${subscriberPath(queue, name)}/skip`, message).then(({ id }) => `Message ${id} is now a dead letter.`);

export const SkipMessage = ({ queue, name, partition, id }: MessageRef & { queue: string; name: string }) => (
  <FormDialog title={`Skip message ${id}?`} action="Skip" danger submit={() => skip(queue, name, { partition, id })}>
    <p>It stops blocking partition {partition} and becomes a dead letter, which you can redrive later.</p>
  </FormDialog>
);

export function Skip({ queue, name }: { queue: string; name: string }) {
  const path = `${subscriberPath(queue, name)}/skip`;
  const previewed = useRef<MessageRef>(undefined);
  const preview = async (values: FormValues) => {
    const partitions = parsePartitions(values.text("partition"));
    if (partitions?.length !== 1) throw new Error("Enter one partition.");
    previewed.current = await send<Skipped>("POST", `${path}?dry_run=true`, { partition: partitions[0] });
    return `This dead-letters message ${previewed.current.id}.`;
  };
  const submit = () => skip(queue, name, previewed.current);
  return (
    <FormDialog title={`Skip a message of ${name}`} action="Skip" danger preview={preview} submit={submit}>
      <p>The message that blocks the partition becomes a dead letter, which you can redrive later.</p>
      <Field label="Partition" name="partition" required />
    </FormDialog>
  );
}
