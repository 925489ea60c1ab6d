// What the lists of delayed messages and of schedules both show of a put.
import type { VNode } from "preact";
import type { DelayedPut } from "../api/types";
import { age, NONE } from "../lib/format";
import { hexLiteral } from "../messages/content";
import { Chips } from "../ui/layout";
import type { Column } from "../ui/Table";
import { Time } from "../ui/Time";

export const keyText = ({ key, key_base64 }: DelayedPut): string | undefined =>
  key_base64 ? hexLiteral(key_base64) : key || undefined;

export const nameCell = ({ name }: DelayedPut): VNode => (
  <span class="name" title={name ?? undefined}>
    {name}
  </span>
);

export const namedKeyCell = (put: DelayedPut): VNode => (
  <code class="clipped" title={keyText(put)}>
    {keyText(put) ?? NONE}
  </code>
);

export const Recurrence = ({ cron, time_zone, every }: DelayedPut): VNode =>
  cron ? (
    <>
      <code>{cron}</code> <span class="muted">{time_zone}</span>
    </>
  ) : (
    <>every {every}</>
  );

export const DUE: Column<DelayedPut> = { title: "Due", cell: (row) => <Time at={row.deliver_at} />, class: "wide" };
export const DUE_IN: Column<DelayedPut> = {
  title: "Due in",
  cell: (row) => age(Math.max(0, Date.parse(row.deliver_at) - Date.now()) / 1000),
};
export const TOPIC: Column<DelayedPut> = {
  title: "Topic",
  cell: ({ topic }) => <Chips items={topic ? [topic] : []} empty={NONE} />,
};
