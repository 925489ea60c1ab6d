"""An enqueue after a pause, when the SDK trusts neither its connections nor its partition count."""

import time

import pytest
from proxy import Proxy
from service import HOUR, Serve, count_delayed, scripts
from support import Broker, wait

PAUSE = 2.5
"""Longer than an idle connection is trusted."""
LATENCY = 0.3
"""Long enough for the calls that wait for no reply to arrive."""


@pytest.mark.parametrize("options", ["", " key=acme", f" delay={HOUR}"], ids=["keyless", "keyed", "delayed"])
def test_it_takes_at_most_two_round_trips(broker: Broker, serve: Serve, proxy: Proxy, options: str) -> None:
    def only_the_put_waits_for_a_reply() -> bool:
        def hold() -> None:
            time.sleep(LATENCY)
            calls_at_reply.append(len(proxy.calls))

        calls_at_reply: list[int] = []
        time.sleep(PAUSE)
        proxy.on_reply = hold
        web.enqueue(f"mail later{options}")
        return len(proxy.calls) - calls_at_reply[0] <= 1

    broker.create_queue("q", 4)
    web = serve(proxy.url, "mail")
    web.enqueue(f"mail first{options}")
    # A stall can make a call look as if it had waited.
    wait("an enqueue of two round trips", only_the_put_waits_for_a_reply)


def test_it_replaces_connections_that_were_forgotten(broker: Broker, serve: Serve, proxy: Proxy) -> None:
    web = serve(proxy.url, "mail")
    web.enqueue("mail a key=k", f"mail a delay={HOUR}")
    proxy.forget()
    time.sleep(PAUSE)
    assert web.together(["mail b key=k", f"mail b delay={HOUR}"]) == []
    assert (scripts(broker), count_delayed(broker)) == (["a", "b"], 2)
