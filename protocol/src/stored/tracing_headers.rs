//! The headers in which tracing libraries pass on their context.

const NAMES: [&str; 12] = [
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
];
const PREFIXES: [&str; 7] = ["x-b3-", "x-datadog-", "uberctx-", "ot-tracer-", "ot-baggage-", "x-instana-", "sw8-"];

/// Whether a repeat of an idempotency key may change this header. Stored hashes depend on the answer.
#[must_use]
pub fn is_tracing_header(name: &str) -> bool {
    let has_prefix = |prefix: &&str| name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix));
    NAMES.iter().any(|known| name.eq_ignore_ascii_case(known)) || PREFIXES.iter().any(has_prefix)
}
