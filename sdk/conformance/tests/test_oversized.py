"""A batch that is refused for its size after a try whose reply was lost."""

import json

import pytest
from proxy import Proxy
from service import Serve, scripts
from support import Broker, Own, Start

LARGE = "x" * 2000


@pytest.fixture
def broker(own: Own) -> Broker:
    limited = own(Broker("standalone", "--max-message-bytes", "1024"))
    limited.create_queue("q")
    return limited


@pytest.mark.parametrize("oversized", [[19], [0, 1, 10]], ids=["last", "first"])
def test_an_oversized_job_fails_alone(broker: Broker, serve: Serve, proxy: Proxy, oversized: list[int]) -> None:
    values = [LARGE if n in oversized else str(n) for n in range(20)]
    proxy.lose_reply_to = LARGE.encode()
    web = serve(proxy.url, "mail")
    assert web.many(f"mail {value}" for value in values)[0] == "raise"
    assert [failure[:2] for failure in web.said("failed")] == [[str(n), "TOO_LARGE"] for n in oversized]
    assert (scripts(broker), proxy.lose_reply_to) == ([value for value in values if value != LARGE], None)


def test_an_oversized_message_fails_alone(broker: Broker, start: Start, proxy: Proxy) -> None:
    values = [str(n) for n in range(20)]
    proxy.lose_reply_to = LARGE.encode()
    producer = start(proxy.url, "produce", "q")
    producer.finish((f"t k {value}" for value in [*values[:10], LARGE, *values[10:]]), status=None)
    assert producer.said("error") == [[LARGE, "TOO_LARGE"]]
    assert (broker.values(), proxy.lose_reply_to) == (values, None)


def test_a_batch_that_was_stored_under_a_higher_limit_is_not_stored_again(broker: Broker, serve: Serve, proxy: Proxy) -> None:
    def lower_the_limit() -> None:
        # From now on, one job is too large when it arrives.
        proxy.on_put_reply = lambda: None
        proxy.in_requests[json.dumps({"script": "10"}, separators=(",", ":"))] = LARGE
        proxy.cut()

    values = [str(n) for n in range(20)]
    proxy.on_put_reply = lower_the_limit
    web = serve(proxy.url, "mail")
    assert web.many(f"mail {value}" for value in values)[0] == "raise"
    assert {failure[-1] for failure in web.said("failed")} == {"maybe"}
    web.enqueue("mail next")
    assert scripts(broker) == [*values, "next"]
