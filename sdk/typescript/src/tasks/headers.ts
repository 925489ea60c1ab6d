// The headers that the SDK sets on a job, and those that do not count when two jobs are compared.

import { type Data, dataEntries } from "../message";

export type Headers = Readonly<Record<string, Data>> | undefined;

/** The same names as in a broker. */
const TRACING_HEADERS = new Set([
  "traceparent",
  "tracestate",
  "baggage",
  "sentry-trace",
  "b3",
  "uber-trace-id",
  "x-amzn-trace-id",
  "x-cloud-trace-context",
  "grpc-trace-bin",
  "newrelic",
  "elastic-apm-traceparent",
  "sw8",
]);
const TRACING_PREFIX = /^(x-b3|x-datadog|uberctx|ot-tracer|ot-baggage|x-instana|sw8)-/i;

/** Sets one of the SDK's headers. Without a value it removes the header, since an application may have copied it from another job. */
export function withHeader(headers: Headers, name: string, value: string | undefined): Headers {
  if (value !== undefined) return { ...headers, [name]: value };
  if (!headers || !(name in headers)) return headers;
  return Object.fromEntries(Object.entries(headers).filter(([each]) => each !== name));
}

/** All headers but those of tracing, sorted by name. */
export function comparedHeaders(headers: Headers): [string, Data][] {
  if (!headers) return [];
  return dataEntries(headers)
    .filter(([name]) => !TRACING_HEADERS.has(name.toLowerCase()) && !TRACING_PREFIX.test(name))
    .sort(([one], [other]) => (one < other ? -1 : 1));
}
