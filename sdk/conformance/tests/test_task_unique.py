"""Every SDK gives equal unique jobs the same hash and key, so that the broker can skip the duplicates."""

import hashlib
import json
from collections import Counter

from proxy import Proxy, with_length
from service import HOUR, Serve
from support import Broker, partition_of, wait

Marks = tuple[str | None, str | None]
"""A job's header `hq-unique`, and its key unless that is invented."""


def hash_of(task: str, arguments: object, key: str = "", **headers: str) -> str:
    value = json.dumps(arguments, ensure_ascii=False, separators=(",", ":"), sort_keys=True)
    parts = [task, key, value, *(text for header in sorted(headers.items()) for text in header)]
    return hashlib.sha256(b"".join(with_length(part.encode()) for part in parts)).hexdigest()[:32]


def marks(task: str, script: str, key: str = "", **headers: str) -> Marks:
    hashed = hash_of(task, {"script": script}, key, **headers)
    return hashed, key or f"hq-unique-{hashed}"


def stored_marks(broker: Broker) -> Counter[Marks]:
    """Also checks that each job with a key is in the partition of that key."""
    found: Counter[Marks] = Counter()
    with broker.connect() as client:
        for message in client.queue("q").scan():
            key = None if message.key.startswith("hq-any-") else message.key
            assert key is None or message.partition == partition_of(key, 4)
            found[message.headers.get("hq-unique", b"").decode() or None, key] += 1
    return found


def test_this_file_computes_the_hashes_in_the_protocol() -> None:
    assert hash_of("index", {"script": "é"}) == "8a91fda093bd2604134ea6b0f056d4f3"
    assert hash_of("index", {"b": [{"y": 1, "x": 2}], "a": None}, "doc-7", tenant="acme") == "5cc50cca4573bc4654bcd6d95f5b7d5c"


def test_the_hash_covers_the_task_the_key_the_arguments_and_the_headers(broker: Broker, serve: Serve) -> None:
    ignored = "header=traceparent=1 header=X-B3-SpanId=2 header=django-task-id=3"
    expected = {
        "index é": marks("index", "é"),
        "preview é": marks("preview", "é"),
        'index <a&"b\\/>': marks("index", '<a&"b\\/>'),
        "index é key=doc-7": marks("index", "é", "doc-7"),
        "index é header=b=1 header=a=2": marks("index", "é", a="2", b="1"),
        f"index é header=a=2 {ignored} header=b=1": marks("index", "é", a="2", b="1"),
        "index é key=hq-any-1 header=hq-unique=copied": marks("index", "é"),
        "index é delay=1": marks("index", "é"),
        "index é idempotency=i": marks("index", "é"),
    }
    web = serve(broker.url, "index", "preview")
    web.enqueue(*(f"{job} unique=true" for job in expected))
    assert web.call("enqueue index é idempotency=i unique=true") == ["duplicate"]
    wait("the delayed job", lambda: stored_marks(broker).total() >= len(expected))
    assert stored_marks(broker) == Counter(expected.values())


def test_an_enqueue_overrides_the_default_of_its_task(broker: Broker, serve: Serve) -> None:
    web = serve(broker.url, "index,unique", "mail")
    web.enqueue("index a", "index b key=k", "index c unique=false", "mail d", "mail e unique=false")
    assert stored_marks(broker) == {marks("index", "a"): 1, marks("index", "b", "k"): 1, (None, None): 3}


def test_a_unique_job_cannot_have_a_name(broker: Broker, serve: Serve) -> None:
    web = serve(broker.url, "index,unique", "mail")
    for job in ("mail a name=n unique=true", f"mail a name=n every={HOUR} unique=true", "index a name=n"):
        assert web.attempt(f"enqueue {job}") == ["raise", "CLIENT"]
    assert web.many(["index a name=n", "index b name=m"])[0] == "raise"
    assert broker.rows("list") == [{"queues": []}]
    web.enqueue(f"index a name=n delay={HOUR} unique=false")


def test_a_bulk_call_stores_every_job(broker: Broker, serve: Serve) -> None:
    scripts = [str(n % 20) for n in range(60)]
    jobs = [*(f"index {script}" for script in scripts), "index a unique=false", "mail b unique=true key=k"]
    assert serve(broker.url, "index,unique", "mail").many(jobs) == ["return", "62"]
    assert stored_marks(broker) == Counter([*(marks("index", script) for script in scripts), (None, None), marks("mail", "b", "k")])


def test_a_job_in_a_transaction_has_the_same_header_and_key(serve: Serve, proxy: Proxy) -> None:
    web = serve(proxy.url, "index,unique")
    web.enqueue("index é transaction=fake")
    hashed, key = marks("index", "é")
    parameters = web.values("parameter")
    assert key in parameters
    assert {"hq-unique": hashed} in [json.loads("".join(words)) for words in web.said("parameter") if words[0].startswith("{")]
    assert web.many(["index a transaction=fake", "index b transaction=fake"]) == ["return", "2"]
    written = " ".join(word for words in web.said("parameter") for word in words)
    # The hash is in the key and in the header.
    assert [written.count(marks("index", script)[0]) for script in "ab"] == [2, 2]
    assert proxy.accepted == 0


def test_a_backlog_of_equal_jobs_runs_once(broker: Broker, serve: Serve) -> None:
    service = serve(broker.url, "index,unique")
    ids = [service.call(f"enqueue-id index a header=traceparent={n}")[0] for n in range(5)]
    ids += service.call("enqueue-id index b")
    service.work()
    outcomes = [service.call(f"wait {job} {HOUR}")[:2] for job in ids]
    assert outcomes == [["succeeded", "-"], *[["skipped", "duplicate"]] * 4, ["succeeded", "-"]]
    assert sorted(service.finish().values("begin")) == ["a", "b"]
    assert service.logged("ERROR") == []


def test_a_copied_header_makes_no_job_unique(broker: Broker, serve: Serve) -> None:
    serve(broker.url, "index").enqueue("index a key=k header=hq-unique=copied")
    assert stored_marks(broker) == {(None, "k"): 1}
