import type { ComponentChildren, VNode } from "preact";
import type { Paging } from "../api/pages";
import type { Content } from "../api/parts";
import type { Message } from "../api/types";
import { NONE, timeOfId } from "../lib/format";
import { messagePath } from "../lib/paths";
import { Badge } from "../ui/Badge";
import { Chips } from "../ui/layout";
import { Warnings } from "../ui/states";
import { Table, type Column } from "../ui/Table";
import { Time } from "../ui/Time";
import { keyOf, previewOf, refOf, topicOf } from "./content";
import { MessageDetails } from "./Payload";
import { storedJobId } from "./reference";
import { useStatuses } from "./statuses";

export const keyCell = (message: Content) => <code class="clipped">{keyOf(message) ?? NONE}</code>;
export const valueCell = (message: Content) => <code>{previewOf(message)}</code>;

const COLUMNS: Column<Message>[] = [
  { title: "Time", cell: ({ id }) => <Time at={timeOfId(id)} />, class: "wide" },
  { title: "Partition", cell: ({ partition }) => partition, class: "number wide" },
  { title: "Topic", cell: (message) => <Chips items={[topicOf(message)]} /> },
  { title: "Key", cell: keyCell, class: "wide" },
  { title: "Value", cell: valueCell, class: "fill" },
];

interface Props {
  queue: string;
  rows: Message[];
  paging: Paging;
  empty: ComponentChildren;
}

export function MessageTable({ queue, ...table }: Props): VNode {
  const { data, error } = useStatuses(queue, table.rows);
  const stateCell = (message: Message): ComponentChildren => {
    const status = data?.jobs[storedJobId(message)];
    if (!status) return NONE;
    return (
      <a href={`#${messagePath(queue, message)}`} title={status.reason?.replaceAll("_", " ")}>
        <Badge state={status.state} />
      </a>
    );
  };
  return (
    <>
      <Warnings items={error ? [`The states could not be loaded: ${error.message}`] : data?.warnings} />
      <Table
        {...table}
        rowKey={refOf}
        columns={[...COLUMNS, { title: "State", cell: stateCell }]}
        details={(message) => <MessageDetails queue={queue} message={message} />}
      />
    </>
  );
}
