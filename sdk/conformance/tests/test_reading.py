"""Pull consumers and scanners."""

import time

import pytest
from application import Application, Launch
from cluster import share_queue
from parts import needs
from proxy import Proxy
from support import Broker, Join, Own, frozen


def take(app: Application, count: int) -> list[str]:
    return sorted(app.call("next")[0] for _ in range(count))


@needs("pulling")
def test_a_pull_commits_and_follows_added_partitions(broker: Broker, launch: Launch) -> None:
    broker.create_queue("q", 2)
    app = launch(broker.url)
    app.call("pull q s")
    values = broker.put_to_each(2, "old-{}")
    assert take(app, 2) == values
    assert broker.subscription()["lag_messages"] == 2
    app.call("commit")
    broker.wait_until_consumed()
    broker.run("alter", "q", "--partitions", "3", "--yes")
    broker.put("added", flags=["--partition", "2"])
    assert take(app, 1) == ["added"]


@needs("pulling")
def test_a_pull_reads_ahead_a_bounded_number_of_bytes(broker: Broker, own: Own, launch: Launch) -> None:
    broker.create_queue("q", 32)
    broker.put_to_each(32, "{:x<4000000}")
    proxy = own(Proxy(broker.address))
    app = launch(proxy.url)
    app.call("pull q s")
    app.call("next")
    # Fetches in the background get time to finish.
    time.sleep(2)
    assert sum(proxy.reply_sizes) < 97_000_000


@needs("pulling")
def test_offline_partitions_do_not_stop_a_pull_of_the_others(join: Join, launch: Launch) -> None:
    first, second = join(), join()
    owners = share_queue(first, second, partitions=80)
    app = launch(first.url)
    app.call("pull q s")
    second.kill()
    last = max(partition for partition, owner in enumerate(owners) if owner == first.address)
    first.put("available", flags=["--partition", str(last)])
    assert take(app, 1) == ["available"]


@pytest.mark.parametrize("reader", [pytest.param("pull q s", marks=needs("pulling")), "scanner q"], ids=["pull", "scan"])
def test_a_reader_of_a_recreated_queue_fails_or_skips_nothing(broker: Broker, launch: Launch, reader: str) -> None:
    broker.create_queue("q", 4)
    broker.put("old", flags=["--partition", "1"])
    app = launch(broker.url)
    app.call(reader)
    assert take(app, 1) == ["old"]
    if reader.startswith("pull"):
        app.call("commit")
    with frozen(app):
        broker.drop_queue()
        broker.create_queue("q", 2)
        unread = broker.put_to_each(2, "new-{}")
    while unread and (outcome := app.attempt("next"))[0] == "return":
        assert outcome[1] in unread
        unread.remove(outcome[1])


def test_a_scan_continues_after_a_restart(broker: Broker, launch: Launch) -> None:
    broker.create_queue("q", 3)
    broker.put_to_each(3, "{}")
    app = launch(broker.url)
    app.call("scanner q")
    assert take(app, 1) == ["0"]
    broker.kill()
    app.send(["during next"])
    # The scanner finds the broker down.
    time.sleep(0.5)
    broker.start()
    assert app.said("raise") == []
    app.wait_for("return", "during")
    assert ["during", "1"] in app.said("return")
    assert [app.call("next"), app.call("next")] == [["2"], ["-"]]
