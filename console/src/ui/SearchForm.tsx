import type { RenderableProps } from "preact";
import { useState } from "preact/hooks";
import { onSubmit, type FormValues } from "../lib/form";
import { Icon } from "./Icon";
import { Warnings } from "./states";

/** A row of filter fields above a table. */
export function SearchForm({ search, children }: RenderableProps<{ search: (values: FormValues) => void }>) {
  const [warnings, setWarnings] = useState<string[]>();
  const submit = (values: FormValues) => {
    setWarnings(values.warnings);
    search(values);
  };
  return (
    <>
      <form class="filters" role="search" onSubmit={onSubmit(submit)}>
        {children}
        <div class="actions">
          <button>
            <Icon name="search" />
            Search
          </button>
        </div>
      </form>
      <Warnings items={warnings} />
    </>
  );
}
