"""A worker can have more slots than the 256 that a registration's `connections` can express."""

from pathlib import Path

from service import Serve, Service
from support import Broker, most_at_once, wait

SLOTS = 270
JOBS = SLOTS + 10


def fill(worker: Service) -> None:
    assert worker.many(f"mail {number}/until1" for number in range(JOBS))[0] == "return"
    wait("full slots", lambda: len(worker.said("begin")) >= SLOTS)


def finish(worker: Service, gates: Path) -> None:
    (gates / "1").touch()
    wait("all jobs", lambda: len(set(worker.values("done"))) == JOBS)
    worker.finish()


def test_one_partition_fills_every_slot(broker: Broker, serve: Serve, tmp_path: Path) -> None:
    broker.create_queue("q")
    worker = serve(broker.url, "mail").work(concurrency=SLOTS)
    fill(worker)
    [subscription] = broker.rows("status", "q")[0]["subscriptions"]
    assert [each["slots"] for each in subscription["workers"]] == [SLOTS]
    finish(worker, tmp_path)
    assert most_at_once(worker) == SLOTS


def test_a_task_can_have_as_many_of_its_own(broker: Broker, serve: Serve, tmp_path: Path) -> None:
    worker = serve(broker.url, f"mail,slots={SLOTS}").work(concurrency=1)
    fill(worker)
    finish(worker, tmp_path)
    assert most_at_once(worker) == SLOTS
