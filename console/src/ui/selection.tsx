import { useState } from "preact/hooks";
import type { Column } from "./Table";

interface Labels<T> {
  all: string;
  row: (row: T) => string;
}

/** The selected rows and a column of checkboxes. A row that is no longer in `rows` does not count as selected. */
export function useSelection<T>(rows: T[], keyOf: (row: T) => string, labels: Labels<T>): [T[], Column<T>] {
  const [keys, setKeys] = useState(new Set<string>());
  const selected = rows.filter((row) => keys.has(keyOf(row)));
  const checkbox = (label: string, group: T[]) => {
    const checked = group.every((row) => keys.has(keyOf(row)));
    const toggle = () => {
      const next = new Set([...selected, ...group].map(keyOf));
      if (checked) for (const row of group) next.delete(keyOf(row));
      setKeys(next);
    };
    return <input type="checkbox" aria-label={label} checked={checked} onChange={toggle} />;
  };
  const cell = (row: T) => checkbox(labels.row(row), [row]);
  return [selected, { title: "Select", header: checkbox(labels.all, rows), cell, class: "tight" }];
}
