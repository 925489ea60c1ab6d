"""Enqueues while a connection, a broker or a partition fails."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor

from cluster import share_queue
from proxy import Proxy
from service import HOUR, Serve, Service, count_delayed, scripts
from support import TIMEOUT, Broker, Join, Own, wait


def insist(web: Service, job: str) -> None:
    """With a short retry time, a stall can fail an enqueue to a healthy broker."""
    wait("a stored job", lambda: web.attempt(f"enqueue {job}") == ["return"])


def test_enqueues_leave_a_silent_connection(broker: Broker, serve: Serve, proxy: Proxy) -> None:
    def each_kind(tag: str) -> list[str]:
        return [f"mail {tag}", f"mail {tag} idempotency={tag}", f"mail {tag} delay={HOUR}", f"mail {tag} name={tag} delay={HOUR}"]

    web = serve(proxy.url, "mail")
    web.enqueue(*each_kind("a"))
    proxy.forget()
    assert web.together(each_kind("b")) == []
    assert (sorted(scripts(broker)), count_delayed(broker)) == (["a", "a", "b", "b"], 4)


def test_a_slow_broker_fails_no_enqueue(broker: Broker, serve: Serve, proxy: Proxy) -> None:
    broker.create_queue("q")
    # This is longer than the first patience of 3 s, and shorter than the second.
    proxy.on_put_reply = lambda: time.sleep(4)
    assert serve(proxy.url, "mail").together(["mail repeatable", "mail unrepeatable name=n delay=1"]) == []
    wait("the release", lambda: "unrepeatable" in scripts(broker))
    assert sorted(scripts(broker)) == ["repeatable", "unrepeatable"]


def test_a_failed_enqueue_is_not_sent_later(broker: Broker, serve: Serve) -> None:
    web = serve(broker.url, "mail", RETRY_MS=1000)
    insist(web, "mail kept key=k")
    broker.kill()
    assert web.attempt("enqueue mail first key=k")[0] == "raise"
    # Only the first can have been written to a connection whose end the SDK had not noticed.
    wait("a certain failure", lambda: web.attempt("enqueue mail second key=k") == ["raise", "CLIENT"])
    broker.start()
    insist(web, "mail kept key=k")
    assert web.finish().logged("dropped") == []
    assert set(scripts(broker)) == {"kept"}


def test_an_unanswered_enqueue_may_be_stored(broker: Broker, serve: Serve, proxy: Proxy) -> None:
    def outcome_if_stored() -> list[str]:
        script = f"unanswered{len(web.lines)}"
        outcome = web.attempt(f"enqueue mail {script}")
        return outcome if script in scripts(broker) else []

    broker.create_queue("q")
    may_answer = threading.Event()
    proxy.on_put_reply = lambda: may_answer.wait(TIMEOUT)
    web = serve(proxy.url, "mail", RETRY_MS=1000)
    assert wait("a stored job", outcome_if_stored) == ["raise", "CLIENT", "maybe"]
    may_answer.set()
    # With the number of the unanswered batch, this job would count as a repeat.
    insist(web, "mail next")
    assert "next" in scripts(broker)


def test_a_job_that_is_too_large_fails_alone(serve: Serve, own: Own) -> None:
    broker = own(Broker("standalone", "--max-message-bytes", "1024"))
    jobs = [f"mail {n}" for n in range(20)]
    jobs[10] = f"mail {'x' * 2000}"
    web = serve(broker.url, "mail")
    assert [failure[:2] for failure in web.together(jobs)] == [["10", "TOO_LARGE"]]
    assert (len(scripts(broker)), web.finish().logged("dropped")) == (19, [])


def test_jobs_without_a_key_go_to_the_partitions_that_are_up(join: Join, serve: Serve) -> None:
    def enqueue_each_way(job: str) -> bool:
        web = serve(staying.url, "mail")
        jobs = [job] * 8
        return all(web.attempt(f"enqueue {job}") == ["return"] for job in jobs) and web.many(jobs) == ["return", "8"] and not web.together(jobs)

    def survives_a_crash() -> bool:
        # A killed broker is still listed as an owner, so only a refusal tells a client to move on.
        leaving.kill()
        with ThreadPoolExecutor() as pool:
            return all(pool.map(enqueue_each_way, ["mail now", f"mail later delay={HOUR}"]))

    staying = join()
    leaving = join()
    share_queue(staying, leaving, partitions=2)
    if not survives_a_crash():
        # A stall can make a refusal look like silence. That job may be stored, so it rightly stays with its partition.
        leaving.start()
        assert survives_a_crash()
