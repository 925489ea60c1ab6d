import type { VNode } from "preact";
import type { Owner } from "../api/parts";
import type { JobStatus, ListedJob } from "../api/types";
import { bothEnds, count, ERROR_CHARS, NONE } from "../lib/format";
import { jobPagePath } from "../lib/paths";
import { Badge } from "../ui/Badge";
import type { Column } from "../ui/Table";
import { RelativeTime } from "../ui/Time";
import { ChangeButtons } from "./ChangeJobs";
import { describeReason } from "./states";

const summary = (owner: Owner, job: ListedJob): VNode => (
  <>
    <div class="toolbar">
      <span class="name task">{job.task}</span>
      <a class="job-link" href={`#${jobPagePath(owner, job.job_id)}`}>
        {job.job_id}
      </a>
    </div>
    {job.arguments && (
      <code class="line" title={job.arguments}>
        {job.arguments}
      </code>
    )}
    {job.error && (
      <p class="muted job-error" title={job.error}>
        {bothEnds(job.error, ERROR_CHARS)}
      </p>
    )}
    <p class="narrow muted">{job.reason && describeReason(job.reason)}</p>
  </>
);

/** The latest step of the job, or the next one if that has a time. */
function stepOf({ state, due_at, started_at, finished_at }: JobStatus): [label: string, at?: string | null] {
  if (state === "running") return ["started", started_at];
  return finished_at ? ["ended", finished_at] : ["due", due_at];
}

function stateCell(job: ListedJob): VNode {
  const [label, at] = stepOf(job);
  return (
    <span class="lines">
      <span>
        <Badge state={job.state} />{" "}
        {at && (
          <span class="muted">
            {label} <RelativeTime at={at} />
          </span>
        )}
      </span>
      {job.reason && <span class="muted">{describeReason(job.reason)}</span>}
    </span>
  );
}

const keyCell = ({ key }: ListedJob): VNode => (
  <code class="clipped" title={key ?? undefined}>
    {key ?? NONE}
  </code>
);

export const jobColumns = (owner: Owner): Column<ListedJob>[] => [
  { title: "Job", cell: (job) => summary(owner, job), class: "fill" },
  { title: "Key", cell: keyCell, class: "wide brief" },
  { title: "State", cell: stateCell, class: "wide" },
  { title: "Queued", cell: ({ queued_at }) => (queued_at ? <RelativeTime at={queued_at} /> : NONE), class: "number dense wide" },
  { title: "Attempts", cell: ({ attempts }) => count(attempts), class: "number dense wide" },
  {
    title: "Actions",
    header: "",
    cell: (job) => (
      <div class="row-actions">
        <ChangeButtons owner={owner} jobs={[job]} />
      </div>
    ),
  },
];
