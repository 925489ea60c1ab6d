import { get, send } from "../api/client";
import type { SeekPreview } from "../api/types";
import type { FormValues } from "../lib/form";
import { plural } from "../lib/format";
import { subscriberPath } from "../lib/paths";
import { parsePartitions, withLocalZone } from "../lib/units";
import { resolvePosition } from "../messages/position";
import { Field } from "../ui/Field";
import { FormDialog } from "../ui/FormDialog";

export const POSITION_HINT = "earliest, latest, -10m, a job or message id, or a time as YYYY-MM-DD HH:MM.";

interface SeekRequest {
  position: string;
  partitions?: number[];
  keep_waiting?: boolean;
}

async function read(queue: string, values: FormValues): Promise<SeekRequest> {
  const selected = parsePartitions(values.text("partitions"));
  const { position, partition } = await resolvePosition(queue, withLocalZone(values.text("position")), selected);
  const partitions = selected ?? (partition === undefined ? undefined : [partition]);
  return { position, partitions, keep_waiting: values.text("earlier") === "discard" ? false : undefined };
}

export function Seek({ queue, name }: { queue: string; name: string }) {
  const path = `${subscriberPath(queue, name)}/seek`;
  const preview = async (values: FormValues) => {
    const { position, partitions, keep_waiting } = await read(queue, values);
    const { replayed, skipped, exact } = await get<SeekPreview>(path, {
      position,
      partition: partitions,
      keep_waiting: keep_waiting?.toString(),
    });
    const amount = (messages: number) => (
      <strong>
        {!exact && messages > 0 && "up to "}
        {plural(messages, "message")}
      </strong>
    );
    return (
      <>
        This replays {amount(replayed)} and skips {amount(skipped)}.
        {skipped > 0 && <p>Skipped messages are not delivered to {name}, unless you seek back to them.</p>}
      </>
    );
  };
  const submit = async (values: FormValues) =>
    send("POST", path, await read(queue, values)).then(() => `Moved ${name} to ${values.text("position")}.`);
  return (
    <FormDialog title={`Seek ${name}`} action="Seek" danger preview={preview} submit={submit}>
      <p>The messages at or after the position are delivered again.</p>
      <Field label="Position" name="position" required hint={POSITION_HINT} />
      <Field label="Partitions" name="partitions" placeholder="All" hint="Such as 0, 3. A job id selects its own." />
      <Field
        label="Earlier unfinished messages"
        name="earlier"
        choices={[
          ["keep", "Keep them, unless the position is latest"],
          ["discard", "Skip them"],
        ]}
        hint="Messages that are kept have the same due times and attempts as before."
      />
    </FormDialog>
  );
}
