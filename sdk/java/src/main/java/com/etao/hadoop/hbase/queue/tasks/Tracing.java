package com.etao.hadoop.hbase.queue.tasks;

import java.util.regex.Pattern;

/** The headers of tracing libraries. They differ with every enqueue, so a comparison of jobs ignores them. */
final class Tracing {
  private static final Pattern HEADER = Pattern.compile(
      "traceparent|tracestate|baggage|sentry-trace|b3|uber-trace-id|x-amzn-trace-id|x-cloud-trace-context|grpc-trace-bin|newrelic"
          + "|elastic-apm-traceparent|sw8|(x-b3|x-datadog|uberctx|ot-tracer|ot-baggage|x-instana|sw8)-.*",
      Pattern.CASE_INSENSITIVE | Pattern.DOTALL);

  private Tracing() {}

  static boolean isHeader(String name) {
    return HEADER.matcher(name).matches();
  }
}
