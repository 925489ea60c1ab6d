import type { RenderableProps } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { onSubmit, type FormValues } from "../lib/form";
import { Icon } from "./Icon";
import { Warnings } from "./states";

interface Props {
  search: (values: FormValues) => void;
  /** For a filter that is kept in the URL. When this changes, as after Back, the fields return to their initial values. */
  shows?: string;
}

/** A row of filter fields above a table. */
export function SearchForm({ search, shows, children }: RenderableProps<Props>) {
  const form = useRef<HTMLFormElement>(null);
  useLayoutEffect(() => form.current?.reset(), [shows]);
  const [warnings, setWarnings] = useState<string[]>();
  const submit = (values: FormValues) => {
    setWarnings(values.warnings);
    search(values);
  };
  return (
    <>
      <form ref={form} class="filters" role="search" onSubmit={onSubmit(submit)}>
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
