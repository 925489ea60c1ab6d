"""The order, the window and the recording of jobs with an idempotency key."""

import pytest
from proxy import Proxy
from service import HOUR, Serve, scripts
from support import Broker, by_key, key_of

STORED = ["return"]
DUPLICATE = ["return", "duplicate"]
REFUSED = ["raise", "INVALID"]
TRACING_HEADERS = (
    "traceparent TraceState baggage sentry-trace b3 uber-trace-id X-Amzn-Trace-Id x-cloud-trace-context grpc-trace-bin newrelic "
    "elastic-apm-traceparent sw8 X-B3-SpanId x-datadog-trace-id uberctx-user ot-tracer-spanid ot-baggage-user x-instana-t sw8-correlation"
)


def test_jobs_with_and_without_one_keep_the_order_of_their_key(broker: Broker, serve: Serve) -> None:
    values = [f"k{n % 2}.{n}" for n in range(40)]
    jobs = [f"mail {value} key={key_of(value)}" + (f" idempotency={value}" if n % 7 > 3 else "") for n, value in enumerate(values)]
    assert serve(broker.url, "mail").together(jobs, "in-order") == []
    assert by_key(scripts(broker)) == by_key(values)


def test_a_retry_keeps_the_order_of_a_key(broker: Broker, serve: Serve, proxy: Proxy) -> None:
    def drop_once(_: bytes) -> None:
        proxy.on_put = lambda _: None
        proxy.cut()

    broker.create_queue("q")
    proxy.on_put = drop_once
    jobs = [f"mail {n} key=k idempotency={n}" for n in range(20)]
    jobs.insert(10, "mail refused key=k idempotency=0")
    assert [failure[:2] for failure in serve(proxy.url, "mail").together(jobs, "in-order")] == [["10", "INVALID"]]
    assert scripts(broker) == [str(n) for n in range(20)]


@pytest.mark.parametrize("is_recorded", [False, True], ids=["broker", "recording"])
def test_a_repeat_is_a_duplicate_only_with_the_same_content(broker: Broker, serve: Serve, is_recorded: bool) -> None:
    expected = [
        ("charge a header=x=1 header=y=2 header=traceparent=1", STORED),
        ("charge a header=y=2 header=x=1 header=traceparent=2 header=tracestate=2", DUPLICATE),
        ("charge a header=x=1 header=y=2" + "".join(f" header={name}=3" for name in TRACING_HEADERS.split()), DUPLICATE),
        ("charge a header=x=1 header=y=2 header=baggage-claim=1", REFUSED),
        ("ship a header=x=1 header=y=2", REFUSED),
        ("charge b header=x=1 header=y=2", REFUSED),
        ("charge a header=x=1 header=y=3", REFUSED),
        ("charge a header=x=1 header=y=2", DUPLICATE),
        (f"charge a delay={HOUR}", STORED),
        (f"charge a delay={HOUR}", DUPLICATE),
        (f"charge a delay={2 * HOUR}", REFUSED),
    ]
    broker.create_queue("q")
    web = serve(broker.url, "charge", "ship")
    if is_recorded:
        web.call("record")
    assert [(job, web.attempt(f"enqueue {job} idempotency=order-17")[:2]) for job, _ in expected] == expected
    assert scripts(broker) == ([] if is_recorded else ["a"])


@pytest.mark.parametrize("window", [119_000, 25 * HOUR])
def test_a_window_out_of_range_is_refused(broker: Broker, serve: Serve, window: int) -> None:
    web = serve(broker.url, "mail", DEDUP_MS=window).finish(status=1)
    assert web.said("fatal") == [["CLIENT"]]
