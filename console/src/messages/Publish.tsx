import { send } from "../api/client";
import type { Published, QueueDescription } from "../api/types";
import type { FormValues } from "../lib/form";
import { parseHeaders } from "../lib/headers";
import { messagePath, queuePath } from "../lib/paths";
import { withLocalZone } from "../lib/units";
import { Field } from "../ui/Field";
import { FormDialog } from "../ui/FormDialog";
import { Time } from "../ui/Time";

function toRequest(values: FormValues) {
  const value = values.raw("value");
  const body = values.text("encoding") === "base64" ? { value_base64: value.replace(/\s/g, "") } : { value };
  const due = values.text("delay");
  return {
    messages: [{ topic: values.raw("topic"), headers: parseHeaders(values.lines("headers")), ...body }],
    key: values.raw("key") || undefined,
    partition: values.text("partition") ? Number(values.text("partition")) : undefined,
    ...(/^\d{4}-/.test(due) ? { deliver_at: withLocalZone(due) } : { delay: due || undefined }),
  };
}

export function Publish({ queue }: { queue: QueueDescription }) {
  const submit = async (values: FormValues) => {
    const { partition, ids, deliver_at } = await send<Published>("POST", `${queuePath(queue.name)}/messages`, toRequest(values));
    const [id] = ids;
    if (!id)
      return (
        <>
          Scheduled for <Time at={deliver_at ?? ""} />.
        </>
      );
    return (
      <>
        Published <a href={`#${messagePath(queue.name, { partition, id })}`}>{id}</a> to partition {partition}.
      </>
    );
  };
  return (
    <FormDialog title={`Publish to ${queue.name}`} action="Publish" submit={submit}>
      <div class="pairs">
        <Field label="Topic" name="topic" exact="name" required />
        <Field
          label="Encoding"
          name="encoding"
          choices={[
            ["", "Text"],
            ["base64", "Base64"],
          ]}
        />
      </div>
      <Field label="Value" name="value" exact="content" rows={6} />
      <div class="pairs">
        <Field label="Key" name="key" exact="name" placeholder="None" hint="Equal keys go to the same partition." />
        <Field label="Partition" name="partition" type="number" min={0} max={queue.partitions - 1} placeholder="Automatic" />
        <Field label="Headers" name="headers" rows={2} hint="One name=value per line." />
        <Field label="Delay" name="delay" placeholder="None" hint="Such as 30m, or a time as YYYY-MM-DD HH:MM." />
      </div>
    </FormDialog>
  );
}
