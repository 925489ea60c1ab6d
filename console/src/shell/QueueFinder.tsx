import { useState } from "preact/hooks";
import { queuePath } from "../lib/paths";
import { navigate } from "../lib/router";
import { matching, useCluster } from "../overview/cluster";
import { closeDialog, Dialog } from "../ui/overlays";

const MAX_RESULTS = 8;

export function QueueFinder() {
  const [search, setSearch] = useState({ text: "", selected: 0 });
  const names = matching(useCluster().data?.queues ?? [], search.text)
    .map(({ name }) => name)
    .sort((a, b) => a.length - b.length)
    .slice(0, MAX_RESULTS);
  const open = (name?: string) => {
    if (!name) return;
    closeDialog();
    navigate(queuePath(name));
  };
  const move = (step: number) =>
    setSearch({ ...search, selected: Math.max(0, Math.min(names.length - 1, search.selected + step)) });
  const onKeyDown = (event: KeyboardEvent) => {
    if (event.key === "Enter") open(names[search.selected]);
    else if (event.key === "ArrowDown") move(1);
    else if (event.key === "ArrowUp") move(-1);
    else return;
    event.preventDefault();
  };
  return (
    <Dialog title="Find a queue">
      <div class="fields">
        <input
          role="combobox"
          aria-label="Queue name"
          aria-expanded
          aria-controls="found"
          aria-activedescendant={`found-${search.selected}`}
          placeholder="Queue name"
          onInput={(event) => setSearch({ text: event.currentTarget.value, selected: 0 })}
          onKeyDown={onKeyDown}
        />
        <div id="found" role="listbox" aria-label="Queues">
          {names.map((name, i) => (
            <div key={name} id={`found-${i}`} role="option" aria-selected={i === search.selected} onClick={() => open(name)}>
              {name}
            </div>
          ))}
        </div>
        {!names.length && <p class="muted">No queue matches.</p>}
      </div>
      <footer>
        <div class="actions">
          <button onClick={closeDialog}>Close</button>
        </div>
      </footer>
    </Dialog>
  );
}
