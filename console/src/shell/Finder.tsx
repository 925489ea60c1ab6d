import { useState } from "preact/hooks";
import { useResource } from "../api/resource";
import type { AllSubscribers } from "../api/types";
import { queuePath, subscriberPath } from "../lib/paths";
import { navigate } from "../lib/router";
import { matching, useCluster } from "../overview/cluster";
import { fullName } from "../subscriber/BulkActions";
import { closeDialog, Dialog } from "../ui/overlays";
import { ErrorNotice } from "../ui/states";

const MAX_RESULTS = 8;

export function Finder() {
  const [search, setSearch] = useState({ text: "", selected: 0 });
  const queues = useCluster().data?.queues ?? [];
  const { data, error } = useResource<AllSubscribers>("/subscribers", null);
  const candidates = [
    ...queues.map(({ name }) => ({ name, path: queuePath(name) })),
    ...(data?.subscribers ?? []).map((row) => ({ name: fullName(row), path: subscriberPath(row.queue, row.name) })),
  ];
  const found = matching(candidates, search.text)
    .sort((a, b) => a.name.length - b.name.length)
    .slice(0, MAX_RESULTS);
  const open = (path?: string) => {
    if (!path) return;
    closeDialog();
    navigate(path);
  };
  const move = (step: number) =>
    setSearch({ ...search, selected: Math.max(0, Math.min(found.length - 1, search.selected + step)) });
  const onKeyDown = (event: KeyboardEvent) => {
    if (event.key === "Enter") open(found[search.selected]?.path);
    else if (event.key === "ArrowDown") move(1);
    else if (event.key === "ArrowUp") move(-1);
    else return;
    event.preventDefault();
  };
  return (
    <Dialog title="Find a queue or subscriber">
      <div class="fields">
        <input
          role="combobox"
          aria-label="Name"
          aria-expanded
          aria-controls="found"
          aria-activedescendant={`found-${search.selected}`}
          placeholder="Name"
          onInput={(event) => setSearch({ text: event.currentTarget.value, selected: 0 })}
          onKeyDown={onKeyDown}
        />
        <div id="found" role="listbox" aria-label="Results">
          {found.map(({ name, path }, i) => (
            <div key={name} id={`found-${i}`} role="option" aria-selected={i === search.selected} onClick={() => open(path)}>
              {name}
            </div>
          ))}
        </div>
        {!found.length && data && <p class="muted">Nothing matches.</p>}
        <ErrorNotice error={error} />
      </div>
      <footer>
        <div class="actions">
          <button onClick={closeDialog}>Close</button>
        </div>
      </footer>
    </Dialog>
  );
}
