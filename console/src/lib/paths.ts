// A resource has the same path in the API and, after "#", in the console.
import type { MessageRef, Owner } from "../api/parts";

export type Query = Record<string, string | number | string[] | number[] | null | undefined>;

/** The subscriber that workers use, unless they name another. */
export const TASK_SUBSCRIBER = "tasks";
/** The default subscribers of the SDKs' tasks and of Celery. */
export const WORKER_SUBSCRIBERS = [TASK_SUBSCRIBER, "celery"];

export const queuePath = (queue: string) => `/queues/${encodeURIComponent(queue)}`;
export const subscriberPath = (queue: string, name: string) => `${queuePath(queue)}/subscribers/${encodeURIComponent(name)}`;
export const messagePath = (queue: string, { partition, id }: MessageRef) =>
  `${queuePath(queue)}/partitions/${partition}/messages/${id}`;
export const jobPath = (queue: string, id: string): string => `${queuePath(queue)}/jobs/${encodeURIComponent(id)}`;
export const jobPagePath = ({ queue, name }: Owner, id: string): string =>
  jobPath(queue, id) + queryString({ subscriber: name === TASK_SUBSCRIBER ? undefined : name });

/** Omits empty values and repeats the name for a list. */
export function queryString(query: Query): string {
  const params = new URLSearchParams();
  for (const [name, values] of Object.entries(query)) {
    for (const value of [values ?? []].flat()) if (value !== "") params.append(name, String(value));
  }
  return params.size ? `?${params}` : "";
}
