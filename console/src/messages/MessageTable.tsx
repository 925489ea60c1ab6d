import type { ComponentChildren } from "preact";
import type { Paging } from "../api/pages";
import type { Content } from "../api/parts";
import type { Message } from "../api/types";
import { NONE, timeOfId } from "../lib/format";
import { Chips } from "../ui/layout";
import { Table, type Column } from "../ui/Table";
import { Time } from "../ui/Time";
import { keyOf, previewOf, refOf, topicOf } from "./content";
import { MessageDetails } from "./Payload";

export const keyCell = (message: Content) => <code class="clipped">{keyOf(message) ?? NONE}</code>;
export const valueCell = (message: Content) => <code>{previewOf(message)}</code>;

const COLUMNS: Column<Message>[] = [
  { title: "Time", cell: ({ id }) => <Time at={timeOfId(id)} />, class: "wide" },
  { title: "Partition", cell: ({ partition }) => partition, class: "number wide" },
  { title: "Topic", cell: (message) => <Chips items={[topicOf(message)]} /> },
  { title: "Key", cell: keyCell, class: "wide" },
  { title: "Value", cell: valueCell, class: "fill" },
];

export const MessageTable = ({
  queue,
  ...table
}: {
  queue: string;
  rows: Message[];
  paging: Paging;
  empty: ComponentChildren;
}) => (
  <Table {...table} rowKey={refOf} columns={COLUMNS} details={(message) => <MessageDetails queue={queue} message={message} />} />
);
