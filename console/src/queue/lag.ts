import type { Lag } from "../api/types";
import { age, count, NONE } from "../lib/format";
import type { Column } from "../ui/Table";

export function lagColumns<T extends { partition: number }>(lag?: Lag): Column<T>[] {
  const partitions = new Map(lag?.partitions.map((row) => [row.partition, row]));
  const messages = ({ partition }: T) => {
    const row = partitions.get(partition);
    return row ? `${row.lag_exact ? "" : "~"}${count(row.lag_messages)}` : NONE;
  };
  const seconds = ({ partition }: T) => partitions.get(partition)?.lag_seconds ?? 0;
  return [
    { title: "Lag", cell: messages, sortBy: ({ partition }) => partitions.get(partition)?.lag_messages ?? 0, class: "number" },
    { title: "Behind by", cell: (row) => (seconds(row) ? age(seconds(row)) : NONE), sortBy: seconds, class: "number wide" },
  ];
}
