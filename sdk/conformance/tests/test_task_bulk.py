"""Enqueueing many jobs in one call."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from proxy import Proxy
from service import HOUR, Serve, count_delayed, scripts
from support import TIMEOUT, Broker, Own, by_key, key_of


def test_jobs_of_every_kind_keep_the_order_of_their_key(broker: Broker, serve: Serve) -> None:
    web = serve(broker.url, "mail", "report")
    assert web.many([]) == ["return", "0"]
    values = [f"k{n % 3}.{n}" for n in range(60)]
    jobs = [f"mail {value} key={key_of(value)}" + (f" idempotency={value}" if n % 20 < 10 else "") for n, value in enumerate(values)]
    jobs[30:30] = [f"mail a delay={HOUR}", f"mail b key=k0 delay={HOUR}", f"mail c name=n delay={HOUR}", "report free header=h=v"]
    assert web.many(jobs) == ["return", "64"]
    assert (by_key(scripts(broker)), count_delayed(broker)) == (by_key([*values, "free"]), 3)
    assert [row["headers"]["h"] for row in broker.rows("scan", "q") if row["topic"] == "report"] == ["v"]


def test_a_crash_loses_repeats_and_reorders_nothing(broker: Broker, serve: Serve, proxy: Proxy) -> None:
    def crash() -> None:
        if is_half_sent.is_set() and once.acquire(blocking=False):
            broker.kill()
            proxy.cut()
            has_crashed.set()

    is_half_sent = threading.Event()
    has_crashed = threading.Event()
    once = threading.Lock()
    proxy.on_put = lambda frame: b".1500" in frame and is_half_sent.set()
    proxy.on_put_reply = crash
    values = [f"k{n % 7}.{n}" if n % 2 else f"free{n}.{n}" for n in range(3000)]
    jobs = []
    for n, value in enumerate(values):
        jobs.append(f"mail {value} key={key_of(value)}" if n % 2 else f"mail {value}")
        if n % 50 == 0:
            jobs.append(f"mail later delay={HOUR}")
    with ThreadPoolExecutor() as pool:
        outcome = pool.submit(serve(proxy.url, "mail").many, jobs)
        assert has_crashed.wait(TIMEOUT)
        broker.start()
        assert outcome.result() == ["return", str(len(jobs))]
    assert (by_key(scripts(broker)), count_delayed(broker)) == (by_key(values), 60)


@pytest.mark.parametrize("options", ["", " idempotency=i"], ids=["ordinary", "idempotent"])
def test_a_refusal_stops_the_call_and_says_what_is_stored(serve: Serve, own: Own, options: str) -> None:
    broker = own(Broker("standalone", "--max-message-bytes", "1024"))
    jobs = [f"mail {n}" for n in range(30_000)]
    jobs[1200] = f"mail {'x' * 2000}{options}"
    web = serve(broker.url, "mail")
    assert web.many(jobs)[0] == "raise"
    [taken] = map(int, web.values("taken"))
    failed = {int(index): error for index, *error in web.finish().said("failed")}
    assert failed[1200] == ["TOO_LARGE"]
    assert max(failed) < taken < len(jobs)
    stored = sorted(n for n in map(int, scripts(broker)) if "maybe" not in failed.get(n, []))
    assert stored == [n for n in range(taken) if n not in failed]
    assert web.logged("dropped") == []


def test_the_jobs_before_an_invalid_one_are_stored(broker: Broker, serve: Serve) -> None:
    web = serve(broker.url, "mail")
    assert web.many(["mail a", "mail b", "mail invalid name=n idempotency=i", "mail c"])[0] == "raise"
    web.finish()
    assert sorted(scripts(broker)) == ["a", "b"]
