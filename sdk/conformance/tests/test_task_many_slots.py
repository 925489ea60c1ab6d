"""A worker can have more slots than the 256 that a registration's `connections` can express."""

from pathlib import Path

from proxy import Proxy
from service import HOUR, Serve, Service, pending
from support import Broker, most_at_once, wait

SLOTS = 270
JOBS = SLOTS + 10


def fill(worker: Service, count: int) -> None:
    assert worker.many(f"mail {number}/until1" for number in range(JOBS))[0] == "return"
    wait("full slots", lambda: len(worker.said("begin")) >= count)


def finish(worker: Service, gates: Path) -> None:
    (gates / "1").touch()
    wait("all jobs", lambda: len(set(worker.values("done"))) == JOBS)
    worker.finish()


def test_one_partition_fills_every_slot(broker: Broker, serve: Serve, tmp_path: Path) -> None:
    broker.create_queue("q")
    worker = serve(broker.url, "mail").work(concurrency=SLOTS)
    fill(worker, SLOTS)
    [subscription] = broker.rows("status", "q")[0]["subscriptions"]
    assert [each["slots"] for each in subscription["workers"]] == [SLOTS]
    finish(worker, tmp_path)
    assert most_at_once(worker) == SLOTS
    assert worker.logged("fills only") == []


def test_a_task_can_have_as_many_of_its_own(broker: Broker, serve: Serve, tmp_path: Path) -> None:
    worker = serve(broker.url, f"mail,slots={SLOTS}").work(concurrency=1)
    fill(worker, SLOTS)
    finish(worker, tmp_path)
    assert most_at_once(worker) == SLOTS


def test_an_older_broker_fills_256_and_the_worker_warns_once(broker: Broker, proxy: Proxy, serve: Serve, tmp_path: Path) -> None:
    proxy.hides_slots = True
    worker = serve(proxy.url, "mail", f"nightly,every={HOUR}").work(concurrency=SLOTS)
    wait("the warning", lambda: worker.logged("fills only 256"))
    # A start that is cut off begins afresh, and warns again. The Rust worker stores its schedules once it has started.
    wait("the schedule", lambda: pending(broker))
    proxy.cut()
    wait("another attach", lambda: len(proxy.attaches) > 1)
    fill(worker, 256)
    finish(worker, tmp_path)
    assert most_at_once(worker) == 256
    assert len(worker.logged("fills only 256")) == 1
