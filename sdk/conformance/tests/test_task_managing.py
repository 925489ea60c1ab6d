"""An application counts, lists, retries, pauses and waits for its jobs."""

from hqueue_sdk import _fields as idl
from proxy import Proxy
from scripted import ScriptedBroker
from service import HOUR, QUICK, Serve, Service
from support import Broker, Own, wait
from wire import I32, LIST, STRING, STRUCT, record

ABSENT = "0-1700000000000-12"


def expect_counts(service: Service, task: str, expected: str) -> None:
    """The broker's figures may lag behind its jobs."""
    wait(f"the counts {expected}", lambda: service.call(f"counts {task}") == expected.split())


def listed(service: Service, arguments: str) -> list[list[str]]:
    earlier = len(service.said("job"))
    [count] = service.call(f"jobs {arguments}")
    jobs = service.said("job")[earlier:]
    assert len(jobs) == int(count)
    return jobs


def status(state: str) -> bytes:
    return record((idl.JOB_STATUS_JOB_ID, STRING, ABSENT), (idl.JOB_STATUS_STATE, STRING, state), (idl.JOB_STATUS_ATTEMPTS, I32, 1))


def page(*tasks: str, cursor: str | None = None, warnings: tuple[str, ...] = ()) -> bytes:
    """A reply to `listJobsByState`, with a dead job for each task."""
    jobs = [record((idl.LISTED_JOB_STATUS, STRUCT, status("dead")), (idl.LISTED_JOB_TASK, STRING, task)) for task in tasks]
    fields = [(idl.JOB_PAGE_JOBS, LIST, (STRUCT, jobs)), (idl.JOB_PAGE_CURSOR, STRING, cursor), (idl.JOB_PAGE_WARNINGS, LIST, (STRING, warnings))]
    return record((0, STRUCT, record(*fields)))


def test_each_state_is_counted(broker: Broker, serve: Serve) -> None:
    service = serve(broker.url, f"mail,retry-min={HOUR}", "export,enqueue-only")
    jobs = ["mail running/until1", *["export queued"] * 4, *[f"mail later delay={HOUR}"] * 5]
    jobs += [*(f"mail retrying{n}/fail" for n in range(2)), *(f"mail dead{n}/reject" for n in range(3))]
    service.enqueue(*jobs)
    service.work()
    expect_counts(service, "", "5 4 1 2 3 false")
    expect_counts(service, "mail", "- 0 1 2 3 false")
    expect_counts(service, "export", "- 4 0 0 0 false")
    assert service.call("counts unknown") == ["-", "0", "0", "0", "0", "false"]


def test_a_pause_works_before_the_first_worker(broker: Broker, serve: Serve) -> None:
    service = serve(broker.url, "mail", "export")
    service.enqueue("mail a", "export b")
    expect_counts(service, "", "0 2 0 0 0 false")
    service.call("pause export")
    expect_counts(service, "export", "- 1 0 0 0 true")
    service.work().wait_for("done", "a")
    service.call("pause")
    expect_counts(service, "", "0 1 0 0 0 true")
    service.call("unpause")
    expect_counts(service, "", "0 1 0 0 0 false")
    assert service.values("begin") == ["a"]
    service.call("unpause export")
    service.wait_for("done", "b")


def test_a_list_has_the_selected_jobs_of_all_pages(broker: Broker, serve: Serve) -> None:
    service = serve(broker.url, "mail", "export")
    assert service.many(f"mail {n} key=k{n % 5}" for n in range(230)) == ["return", "230"]
    [export] = service.call("enqueue-id export a key=k1")
    assert len({job for job, *_ in listed(service, "queued")}) == len(service.said("job")) == 231
    assert listed(service, "queued task=export") == [[export, "export", "k1", "queued"]]
    assert [words[1:] for words in listed(service, "queued task=mail key=k1")] == [["mail", "k1", "queued"]] * 46
    assert len(listed(service, "queued key=k1")) == 47
    assert listed(service, "dead") == []
    assert service.attempt("jobs lost") == ["raise", "INVALID"]


def test_a_list_goes_on_after_an_empty_page_and_asks_again_for_an_incomplete_one(own: Own, serve: Serve) -> None:
    scripted = own(ScriptedBroker())
    incomplete = page("b", warnings=("partition 3 is away",))
    scripted.answers["listJobsByState"] = [page("a", cursor="1"), page(cursor="2"), incomplete, page("b", "c"), incomplete]
    assert [task for _, task, *_ in listed(serve(scripted.url, "mail"), "dead")] == ["a", "b", "c"]
    hasty = serve(scripted.url, "mail", RETRY_MS=1000)
    # With a short retry time, a stall can end the call with another error.
    wait("the broker's warning", lambda: hasty.attempt("jobs dead") == ["raise", "OFFLINE"])
    assert hasty.finish().logged("partition 3 is away")
    assert hasty.said("job") == []


def test_a_dead_job_is_retried(broker: Broker, serve: Serve) -> None:
    service = serve(broker.url, "mail").work()
    [job] = service.call("enqueue-id mail a/reject key=k")
    assert service.call(f"wait {job} {HOUR}")[0] == "dead"
    assert wait("the dead job", lambda: listed(service, "dead")) == [[job, "mail", "k", "dead"]]
    assert service.call(f"retry-job {job}") == ["true"]
    assert service.call(f"wait {job} {HOUR}")[0] == "succeeded"
    assert [service.call(f"retry-job {each}") for each in (job, ABSENT)] == [["false"], ["false"]]


def test_a_pause_does_not_create_the_queue(broker: Broker, serve: Serve) -> None:
    web = serve(broker.url, "mail")
    for call in ("pause", "unpause mail", "counts"):
        assert web.attempt(call)[:2] == ["raise", "NOT_FOUND"]


def test_only_a_retry_is_not_repeated_after_a_lost_reply(serve: Serve, proxy: Proxy) -> None:
    web = serve(proxy.url, "mail")
    [job] = web.call(f"enqueue-id mail a delay={HOUR}")
    for call, method in {"counts": "countJobs", "jobs dead": "listJobsByState", "pause mail": "pauseTopics", "unpause": "unpauseSubscriber"}.items():
        proxy.lose_reply_to = method.encode()
        web.call(call)
        assert proxy.lose_reply_to is None
    proxy.lose_reply_to = b"retryJob"
    assert web.attempt(f"retry-job {job}")[:2] == ["raise", "CLIENT"]
    assert [method for _, method in proxy.calls].count("retryJob") == 1


def test_a_wait_ends_with_its_job_and_holds_up_nothing(broker: Broker, serve: Serve, proxy: Proxy) -> None:
    def waits() -> int:
        return [method for _, method in list(proxy.calls)].count("awaitJob")

    service = serve(proxy.url, "mail")
    [job] = service.call("enqueue-id mail a")
    assert service.attempt(f"wait {job} 200") == ["raise", "TIMEOUT"]
    service.enqueue("mail b")
    assert service.call(f"wait {ABSENT} {HOUR}")[0] == "unknown"
    assert service.attempt(f"wait 1700000000000:12 {HOUR}") == ["raise", "INVALID"]

    service.call("pause")
    service.work()
    earlier = waits()
    service.send([f"wait {job} {HOUR}"])
    wait("the call", lambda: waits() > earlier)
    other = serve(broker.url, "mail")
    other.enqueue("mail c")
    other.call("unpause")
    assert service.outcome()[:2] == ["return", "succeeded"]


def test_a_wait_asks_again_until_the_job_has_ended(own: Own, serve: Serve) -> None:
    scripted = own(ScriptedBroker())
    states = ("scheduled", "queued", "running", "retrying", "skipped", "unknown")
    scripted.answers["awaitJob"] = [record((0, STRUCT, status(state))) for state in states]
    assert serve(scripted.url, "mail").call(f"wait {ABSENT} {HOUR}")[0] == "skipped"


def test_a_task_knows_its_last_attempt(broker: Broker, serve: Serve) -> None:
    service = serve(broker.url, "mail,attempts=2").work(*QUICK)
    [job] = service.call("enqueue-id mail a/last/last")
    assert service.call(f"wait {job} {HOUR}")[0] == "dead"
    assert [answer for _, answer in service.said("last-attempt")] == ["false", "true"]
