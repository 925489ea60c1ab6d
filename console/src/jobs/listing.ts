// The filter of the job list, its place in the URL, and the requests for one page.
import { get } from "../api/client";
import { PAGE_SIZE } from "../api/pages";
import type { Owner } from "../api/parts";
import type { JobPage, ListedJob } from "../api/types";
import { queryString, subscriberPath } from "../lib/paths";
import { LISTED_STATES } from "./states";

export interface JobFilter {
  /** They are listed one after the other. */
  states: string[];
  task?: string;
  key?: string;
}

export const readFilter = (params: URLSearchParams): JobFilter => ({
  states: [...new Set(params.getAll("state"))].filter((state) => LISTED_STATES.includes(state)),
  task: params.get("task") || undefined,
  key: params.get("key") || undefined,
});

export const listPath = ({ queue, name }: Owner, { states, task, key }: JobFilter): string =>
  `${subscriberPath(queue, name)}/jobs${queryString({ state: states, task, key })}`;

/** The result's cursor holds the index of a state, and the broker's cursor within it. */
export async function readJobs({ queue, name }: Owner, { states, task, key }: JobFilter, from?: string): Promise<JobPage> {
  let [index, cursor] = from ? (JSON.parse(from) as [number, string | null]) : [0, null];
  // A job that changes its state between two requests can be in both answers.
  const jobs = new Map<string, ListedJob>();
  const warnings = new Set<string>();
  do {
    const query = { state: states[index], task, key, cursor, limit: PAGE_SIZE - jobs.size };
    const page = await get<JobPage>(`${subscriberPath(queue, name)}/job-list`, query);
    for (const job of page.jobs) jobs.set(job.job_id, job);
    for (const warning of page.warnings ?? []) warnings.add(warning);
    cursor = page.cursor ?? null;
    if (!cursor) index += 1;
  } while (!cursor && index < states.length && jobs.size < PAGE_SIZE);
  const next = index < states.length ? JSON.stringify([index, cursor]) : undefined;
  return { jobs: [...jobs.values()], warnings: [...warnings], cursor: next };
}
