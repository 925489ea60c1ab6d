"""A real broker learns from its workers which jobs had finished before its crash."""

from support import Broker, Start, by_key, key_of, wait


def test_a_crash_repeats_no_job_and_takes_no_key_backwards(broker: Broker, start: Start) -> None:
    def begun() -> list[str]:
        return [value for worker in workers for value in worker.values("begin")]

    broker.create_queue("q", 2)
    broker.add_subscriber("--ordering", "key")
    workers = [start(broker.url, "listen", "q", "s", 4) for _ in range(2)]
    for worker in workers:
        worker.wait_for("ready")
    values = [f"k{number % 16}.{number}/sleep40" for number in range(320)]
    with broker.connect() as client, client.queue("q").producer() as producer:
        for value in values:
            producer.send("t", value, key=key_of(value))
    wait("a third of the jobs", lambda: len(begun()) >= len(values) // 3)
    broker.kill()
    broker.start()
    broker.wait_until_consumed()
    for worker in workers:
        worker.finish()
    assert sorted(begun()) == sorted(values)
    # The outputs of two processes have no common order, so each is checked alone.
    for worker in workers:
        own = worker.values("begin")
        assert by_key(own) == by_key(sorted(own, key=values.index))
