import { useState } from "preact/hooks";
import { useResource } from "../api/resource";
import type { AllSubscribers } from "../api/types";
import { queuePath, subscriberPath } from "../lib/paths";
import { navigate } from "../lib/router";
import { findPath, parseReference } from "../messages/reference";
import { matching, useCluster } from "../overview/cluster";
import { fullName } from "../subscriber/BulkActions";
import { closeDialog, Dialog } from "../ui/overlays";
import { ErrorNotice } from "../ui/states";

const MAX_RESULTS = 8;

interface Candidate {
  name: string;
  path: string;
}

/** If `text` names a job, optionally after a part of a queue's name, a search for it in each such queue. */
function jobSearches(text: string, queues: { name: string }[], current?: string): Candidate[] {
  const words = text.trim().split(/\s+/);
  const queue = parseReference(text) ? "" : (words.shift() ?? "");
  const job = words.join(" ");
  if (!parseReference(job)) return [];
  return matching(queues, queue)
    .sort((a, b) => (queue ? a.name.length - b.name.length : Number(b.name === current) - Number(a.name === current)))
    .map(({ name }) => ({ name: `Find ${job} in ${name}`, path: findPath(name, job) }));
}

/** `current` is the queue whose page is open. */
export function Finder({ current }: { current?: string }) {
  const [search, setSearch] = useState({ text: "", selected: 0 });
  const queues = useCluster().data?.queues ?? [];
  const { data, error } = useResource<AllSubscribers>("/subscribers", null);
  const candidates = [
    ...queues.map(({ name }) => ({ name, path: queuePath(name) })),
    ...(data?.subscribers ?? []).map((row) => ({ name: fullName(row), path: subscriberPath(row.queue, row.name) })),
  ];
  const named = matching(candidates, search.text).sort((a, b) => a.name.length - b.name.length);
  const jobs = jobSearches(search.text, queues, current);
  const found = [...named, ...jobs].slice(0, MAX_RESULTS);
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
    <Dialog title="Find a queue, subscriber or job">
      <div class="fields">
        <input
          role="combobox"
          aria-label="Name, id or handle"
          aria-expanded
          aria-controls="found"
          aria-activedescendant={`found-${search.selected}`}
          placeholder="A name, or a job's id or handle"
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
        {jobs.length > MAX_RESULTS && <p class="muted">For another queue, type its name first.</p>}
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
