package tasks

import (
	"slices"
	"strings"
)

// A broker ignores these headers when it compares two jobs.
var (
	tracingHeaders = []string{
		"traceparent", "tracestate", "baggage", "sentry-trace", "b3", "uber-trace-id", "x-amzn-trace-id", "x-cloud-trace-context",
		"grpc-trace-bin", "newrelic", "elastic-apm-traceparent", "sw8",
	}
	tracingPrefixes = []string{"x-b3-", "x-datadog-", "uberctx-", "ot-tracer-", "ot-baggage-", "x-instana-", "sw8-"}
)

func isTracingHeader(name string) bool {
	name = strings.ToLower(name)
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
	return slices.Contains(tracingHeaders, name) || slices.ContainsFunc(tracingPrefixes, hasPrefix)
}
