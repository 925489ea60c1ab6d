"""What the code says about its queue reaches the broker, and what it does not say stays the broker's default."""

import pytest
from proxy import Proxy
from service import HOUR, Serve
from support import Broker


def settings(broker: Broker) -> dict[str, str]:
    """The window of the queue, and its TTL if somebody has chosen that."""
    pairs = (line.partition(" = ") for line in broker.run("definitions", "q").splitlines())
    return {name: value.strip('"') for name, _, value in pairs if name in ("ttl", "dedup-window")}


def declarations(proxy: Proxy) -> int:
    return [method for _, method in proxy.calls].count("declareQueue")


def test_a_new_queue_has_no_chosen_ttl(broker: Broker, serve: Serve) -> None:
    serve(broker.url, "mail").enqueue("mail a")
    assert "ttl" not in settings(broker)


def test_the_first_enqueue_makes_an_existing_queue_one_of_jobs(broker: Broker, serve: Serve, proxy: Proxy) -> None:
    """No worker has run, and the jobs have a key, so only the declaration shows that the names belong to tasks."""
    broker.create_queue("q")
    service = serve(proxy.url, "mail", "report")
    service.enqueue("mail a", f"mail b key=k name=n delay={HOUR}")
    assert declarations(proxy) == 1
    assert service.attempt(f"enqueue report c key=k name=n delay={HOUR}")[:2] == ["raise", "EXISTS"]


@pytest.mark.parametrize("options", ["", "key=k idempotency=i", f"name=n delay={HOUR}"], ids=["plain", "idempotent", "named"])
def test_the_first_enqueue_applies_the_window_to_an_existing_queue(broker: Broker, serve: Serve, proxy: Proxy, options: str) -> None:
    serve(broker.url, "mail", DEDUP_MS=HOUR).enqueue("mail a")
    assert settings(broker) == {"dedup-window": "1h"}
    declared_at_put: list[int] = []
    proxy.on_put = lambda _: declared_at_put.append(declarations(proxy))
    serve(proxy.url, "mail", DEDUP_MS=2 * HOUR).enqueue(f"mail b {options}".strip(), "mail c")
    assert settings(broker) == {"dedup-window": "2h"}
    assert declared_at_put == [1, 1]


def test_a_worker_applies_the_window_to_an_existing_queue(broker: Broker, serve: Serve) -> None:
    serve(broker.url, "mail").enqueue("mail a")
    serve(broker.url, "mail", DEDUP_MS=HOUR).work().wait_for("done", "a")
    assert settings(broker) == {"dedup-window": "1h"}


def test_a_window_that_does_not_apply_is_logged_once(broker: Broker, serve: Serve) -> None:
    serve(broker.url, "mail", DEDUP_MS=2 * HOUR).enqueue("mail a")
    service = serve(broker.url, "mail", "report,slots=1", DEDUP_MS=HOUR)
    service.enqueue("mail b", "report c")
    service.work().wait_for("done", "a", "b", "c")
    assert len(service.finish().logged("--dedup-window")) == 1
    assert settings(broker) == {"dedup-window": "2h"}
