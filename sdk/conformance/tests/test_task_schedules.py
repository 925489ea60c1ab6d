"""A schedule in the code belongs to the code."""

import io

import pytest
from hqueue_sdk import _fields as idl
from proxy import Proxy
from service import HOUR, Serve, pending
from support import Broker, Own, wait
from wire import decode


def store(broker: Broker, task: str, hours: int = 1, key: str | None = None) -> None:
    with broker.connect() as client:
        client.queue("q").put(task, "{}", name=task, key=key or task, every=3600 * hours)


@pytest.mark.parametrize("scheduled", [[], [b"report", b"sweep"]], ids=["none", "two"])
def test_each_attachment_lists_all_schedules_of_the_code(broker: Broker, serve: Serve, proxy: Proxy, scheduled: list[bytes]) -> None:
    def registrations() -> list[dict[int, object]]:
        return [decode(io.BytesIO(arguments))[idl.ATTACH_ARGS_REGISTRATION] for arguments in list(proxy.attaches)]

    broker.create_queue("q")
    rule = f",every={HOUR}" if scheduled else ""
    serve(proxy.url, "mail", f"report,slots=1{rule}", f"sweep{rule}").work()
    wait("both attachments", lambda: len({each[idl.REGISTRATION_WORKER_ID] for each in registrations()}) == 2)
    fields = (idl.DECLARED_SCHEDULE_TOPIC, idl.DECLARED_SCHEDULE_NAME, idl.DECLARED_SCHEDULE_KEY)
    for registration in registrations():
        assert registration[idl.REGISTRATION_SCHEDULES] == [dict.fromkeys(fields, task) for task in scheduled]


def test_schedules_are_declared_and_stale_ones_are_reported(broker: Broker, serve: Serve) -> None:
    broker.create_queue("q")
    for task in ("steady", "altered", "retired", "demoted", "foreign"):
        store(broker, task)
    store(broker, "digest", key="acme")
    before = pending(broker)
    tasks = (f"steady,every={HOUR}", f"altered,every={2 * HOUR}", "tick,every=1000", "demoted", "digest", "foreign,enqueue-only")
    worker = serve(broker.url, *tasks).work()
    worker.wait_for("done", "tick")
    wait("the report", lambda: worker.logged("schedule", "retired") and worker.logged("schedule", "demoted"))
    wait("the new interval", lambda: pending(broker)["altered"]["every"] == "2h")
    worker.finish()
    after = pending(broker)
    assert after.keys() >= before.keys()
    assert after["steady"]["deliver_at"] == before["steady"]["deliver_at"]
    assert {words[3] for words in worker.said("begin")} == {"tick"}
    assert [word for word in ("steady", "altered", "digest", "foreign", "restored") if worker.logged(word)] == []


def test_a_missing_schedule_returns_and_a_stored_one_is_kept(broker: Broker, serve: Serve, own: Own) -> None:
    broker.create_queue("q")
    proxy = own(Proxy(broker.address))
    worker = serve(proxy.url, f"altered,every={HOUR}", f"nightly,every={HOUR}").work()
    wait("the schedules", lambda: len(pending(broker)) == 2)
    broker.run("truncate_queue", "q", "--yes")
    store(broker, "altered", hours=2)
    wait("the timer", lambda: worker.logged("restored", "nightly"))
    assert worker.call("cancel nightly") == ["true"]
    proxy.cut()
    wait("the reconnection", lambda: "nightly" in pending(broker))
    assert {name: row["every"] for name, row in pending(broker).items()} == {"altered": "2h", "nightly": "1h"}


def test_a_worker_warns_once_about_a_different_rule_and_its_restart_restores_its_own(broker: Broker, serve: Serve, own: Own) -> None:
    broker.create_queue("q")
    proxy = own(Proxy(broker.address))
    tasks = (f"altered,every={HOUR}", f"steady,every={HOUR}", f"witness,every={HOUR}")
    worker = serve(proxy.url, *tasks).work()
    wait("the schedules", lambda: len(pending(broker)) == 3)
    # The last schedule shows when a check has ended.
    for hours in (5, 7):
        store(broker, "altered", hours=2)
        store(broker, "steady")
        store(broker, "witness", hours=hours)
        proxy.cut()
        wait("the check", lambda hours=hours: worker.logged("witness", "differs", f"every {hours}h"))
    worker.finish()
    assert len(worker.logged("altered", "differs", "every 2h")) == 1
    assert not worker.logged("steady")
    assert pending(broker)["altered"]["every"] == "2h"
    serve(broker.url, *tasks).work()
    wait("the rollback", lambda: pending(broker)["altered"]["every"] == "1h")
