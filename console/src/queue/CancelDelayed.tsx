import type { VNode } from "preact";
import type { DelayedPut } from "../api/types";
import { plural } from "../lib/format";
import { FormDialog } from "../ui/FormDialog";
import { openDialog } from "../ui/overlays";
import type { Column } from "../ui/Table";
import { Time } from "../ui/Time";
import { keyText, Recurrence } from "./delayedColumns";
import { cancelPut, isSchedule } from "./delayedPuts";

interface Props {
  queue: string;
  put: DelayedPut;
}

const Naming = (put: DelayedPut): VNode => (
  <>
    <code>{put.name}</code>
    {keyText(put) && (
      <>
        {" "}
        with the key <code>{keyText(put)}</code>
      </>
    )}
  </>
);

function CancelDelivery({ queue, put }: Props): VNode {
  const submit = (): Promise<string> => cancelPut(queue, put).then(() => "Cancelled the delivery.");
  return (
    <FormDialog title="Cancel this delivery?" action="Delete" danger submit={submit}>
      <p>
        This permanently deletes {plural(put.messages, "message")} due at <Time at={put.deliver_at} />.
      </p>
      {put.name && (
        <p>
          The put is named <Naming {...put} />.
        </p>
      )}
    </FormDialog>
  );
}

export function CancelSchedule({ queue, put }: Props): VNode {
  const submit = (): Promise<string> => cancelPut(queue, put).then(() => "Cancelled the schedule.");
  return (
    <FormDialog title="Cancel this schedule?" action="Cancel schedule" dismiss="Close" danger submit={submit}>
      <p>
        This deletes the schedule <Naming {...put} /> (<Recurrence {...put} />
        ). Its earlier runs are not affected.
      </p>
      {put.name && put.name === put.key && put.name === put.topic && (
        <p>Running workers will declare it again if it is in their code. To stop its jobs, pause the task.</p>
      )}
    </FormDialog>
  );
}

export function cancelColumn(queue: string): Column<DelayedPut> {
  const confirm = (put: DelayedPut): void =>
    openDialog(isSchedule(put) ? <CancelSchedule queue={queue} put={put} /> : <CancelDelivery queue={queue} put={put} />);
  return { title: "Actions", header: "", cell: (put) => <button onClick={() => confirm(put)}>Cancel</button>, class: "number" };
}
