import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { PAGE_SIZE, type Paging } from "../api/pages";
import { count } from "../lib/format";
import { Icon } from "./Icon";

export interface Column<T> {
  title: string;
  /** Replaces the title in the header row. */
  header?: ComponentChildren;
  cell: (row: T) => ComponentChildren;
  sortBy?: (row: T) => string | number;
  /** `number` aligns right, `fill` takes the spare width and truncates, `tight` takes none, and `wide` is hidden on narrow screens. */
  class?: string;
}

interface Props<T> {
  rows: T[];
  rowKey: (row: T) => string | number;
  columns: Column<T>[];
  empty?: ComponentChildren;
  /** Makes rows expandable. */
  details?: (row: T) => ComponentChildren;
  startsOpen?: (row: T) => boolean;
  /** For rows that the broker pages. Otherwise the table pages them itself. */
  paging?: Paging;
}

const collator = new Intl.Collator("en", { numeric: true });
const compare = (a: string | number, b: string | number) =>
  typeof a === "number" ? a - Number(b) : collator.compare(a, String(b));

export const numberColumn = <T,>(title: string, value: (row: T) => number, format = count, extraClass = ""): Column<T> => ({
  title,
  cell: (row) => format(value(row)),
  sortBy: value,
  class: `number ${extraClass}`,
});

export function Table<T>({ rows, rowKey, columns, empty, details, startsOpen, paging }: Props<T>) {
  const [sort, setSort] = useState({ title: "", direction: 1 });
  const [wantedPage, setPage] = useState(0);
  if (!rows.length)
    return (
      <>
        {empty}
        <Pager {...paging} />
      </>
    );

  const sortBy = columns.find(({ title }) => title === sort.title)?.sortBy;
  const sorted = sortBy ? rows.toSorted((a, b) => sort.direction * compare(sortBy(a), sortBy(b))) : rows;
  const lastPage = Math.ceil(rows.length / PAGE_SIZE) - 1;
  const page = Math.min(wantedPage, lastPage);
  const start = page * PAGE_SIZE;
  const shown = paging ? sorted : sorted.slice(start, start + PAGE_SIZE);
  const toggleSort = (column: Column<T>) => {
    const first = column.class?.includes("number") ? -1 : 1;
    setSort({ title: column.title, direction: column.title === sort.title ? -sort.direction : first });
    setPage(0);
  };
  const order = sort.direction > 0 ? "ascending" : "descending";
  return (
    <>
      <div class="table">
        <table>
          <thead>
            <tr>
              {details && <th class="tight" aria-label="Details" />}
              {columns.map((column) => (
                <th key={column.title} class={column.class} aria-sort={column.title === sort.title ? order : undefined}>
                  {column.sortBy ? (
                    <button class="plain" onClick={() => toggleSort(column)}>
                      {column.title}
                    </button>
                  ) : (
                    (column.header ?? column.title)
                  )}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {shown.map((row) => (
              <Row key={rowKey(row)} row={row} columns={columns} details={details} startsOpen={startsOpen} />
            ))}
          </tbody>
        </table>
      </div>
      {paging ? (
        <Pager {...paging} />
      ) : (
        <Pager
          label={`${count(start + 1)}–${count(start + shown.length)} of ${count(rows.length)}`}
          previous={page > 0 ? () => setPage(page - 1) : undefined}
          next={page < lastPage ? () => setPage(page + 1) : undefined}
        />
      )}
    </>
  );
}

function Row<T>({ row, columns, details, startsOpen }: { row: T } & Pick<Props<T>, "columns" | "details" | "startsOpen">) {
  const [open, setOpen] = useState(!!startsOpen?.(row));
  const cells = columns.map((column) => (
    <td key={column.title} class={column.class}>
      {column.cell(row)}
    </td>
  ));
  if (!details) return <tr>{cells}</tr>;
  const toggle = (event: Event) => {
    if (!(event.target as Element).closest("a, input, button:not([aria-expanded])")) setOpen(!open);
  };
  return (
    <>
      <tr class="expandable" onClick={toggle}>
        <td class="tight">
          <button class="plain" aria-label="Details" aria-expanded={open}>
            <Icon name="chevron" />
          </button>
        </td>
        {cells}
      </tr>
      {open && (
        <tr class="details">
          <td colSpan={columns.length + 1}>{details(row)}</td>
        </tr>
      )}
    </>
  );
}

function Pager({ label, previous, next }: Paging & { label?: string }) {
  if (!previous && !next) return null;
  return (
    <footer class="pager">
      <span class="muted">{label}</span>
      <button disabled={!previous} onClick={previous}>
        Previous
      </button>
      <button disabled={!next} onClick={next}>
        Next
      </button>
    </footer>
  );
}
