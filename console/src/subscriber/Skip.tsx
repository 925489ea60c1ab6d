import { useRef } from "preact/hooks";
import { send } from "../api/client";
import type { MessageRef } from "../api/types";
import type { FormValues } from "../lib/form";
import { subscriberPath } from "../lib/paths";
import { parsePartitions } from "../lib/units";
import { Field } from "../ui/Field";
import { FormDialog } from "../ui/FormDialog";

export function Skip({ queue, name }: { queue: string; name: string }) {
  const path = `${subscriberPath(queue, name)}/skip`;
  const previewed = useRef<MessageRef>();
  const preview = async (values: FormValues) => {
    const partitions = parsePartitions(values.text("partition"));
    if (partitions?.length !== 1) throw new Error("Enter one partition.");
    previewed.current = await send<MessageRef>("POST", `${path}?dry_run=true`, { partition: partitions[0] });
    return `This dead-letters message ${previewed.current.id}.`;
  };
  const submit = () => send<MessageRef>("POST", path, previewed.current).then(({ id }) => `Message ${id} is now a dead letter.`);
  return (
    <FormDialog title={`Skip a message of ${name}`} action="Skip" danger preview={preview} submit={submit}>
      <p>The message that blocks the partition becomes a dead letter, which you can redrive later.</p>
      <Field label="Partition" name="partition" required />
    </FormDialog>
  );
}
