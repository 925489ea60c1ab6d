"""Cancels, lists and retries jobs in one backlog. bench/README.md describes the method."""

import itertools
import json
import random
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import hqueue_sdk
from client_pair import ClientPair
from history_bed import QUEUE, SUBSCRIBER, Broker
from history_lookups import p99
from hqueue_sdk.tasks import Tasks
from processes import Failure
from programs import CONCURRENCY, Load, report_of
from systems import HQUEUE, System, node
from wording import rounded

# The worker then finishes only 1% of a million jobs in a minute.
WORK_MS = 100
# Retried jobs have to compete for the slots, but should not be limited by them alone.
RETRIED_WORK_MS = 10
# The p99 then rests on the ten slowest.
SINGLE_CANCELS = 1000
# The checkpoints of four partitions have room for 8,192 cancelled ids, and only a caller that finds them full waits for BUSY.
CANCELS = 20_000
# At 300 cancellations per second, this time still fills them.
CANCEL_SECONDS = 30
# It limits the other steps, so that a whole run takes minutes.
STEP_SECONDS = 10
PAGE_JOBS = 100
# Enough to show that a cursor does not make a page slower.
PAGES = 10

# The title of a row, and this case's cell in it.
Figure = tuple[str, str]


def figures(broker: Broker, jobs: int, keys: int) -> Iterator[Figure]:
    system = System("changes", "changes", node("with-changes.ts").with_variable("JOBS_KEYS", keys), HQUEUE)
    pair = ClientPair(system, broker.url, broker.processes)
    # The subscriber exists once a job has run.
    pair.run(Load(1, 1))
    dead = pair.fill(jobs // 10, RETRIED_WORK_MS, task="failing")
    broker.wait_until_drained()
    pair.fill(jobs, WORK_MS)
    job_ids = report_of(system, broker.processes).with_suffix(".report.ids").read_text().split()
    # Most of the backlog has to be left for the other steps.
    yield from cancel(broker, random.sample(job_ids, min(CANCELS, jobs // 10)))
    yield from list_queued(broker, pair)
    yield from retry(broker, pair, dead)
    yield "Broker's peak memory", f"{broker.process.peak_memory_mib():.0f} MiB"


def cancel(broker: Broker, job_ids: list[str]) -> Iterator[Figure]:
    """The SDK repeats a call that gets BUSY, so the times include those waits."""
    with hqueue_sdk.connect(broker.url) as client, ThreadPoolExecutor(CONCURRENCY) as pool:
        tasks = Tasks(QUEUE, client=client)
        client.queue(QUEUE).lag(SUBSCRIBER)

        def times_ms(own_ids: list[str], seconds: int = CANCEL_SECONDS) -> list[float]:
            times: list[float] = []
            deadline = time.monotonic() + seconds
            for job_id in own_ids:
                began = time.monotonic()
                if tasks.cancel_job(job_id):
                    times.append((time.monotonic() - began) * 1000)
                elif (status := tasks.status(job_id)).state != "succeeded":
                    raise Failure(f"job {job_id} was not cancelled, and has {status}")
                if time.monotonic() > deadline:
                    break
            return times

        singles = min(SINGLE_CANCELS, len(job_ids) // 2)
        alone = times_ms(job_ids[:singles], STEP_SECONDS)
        if len(alone) < 2:
            raise Failure(f"fewer than two jobs were cancelled in {STEP_SECONDS} s; the times in ms are {alone}")
        yield "Cancel, one caller: calls", f"{len(alone):,}"
        yield "Median", f"{rounded(statistics.median(alone))} ms"
        yield "p99", f"{rounded(p99(alone))} ms"
        yield "Slowest", f"{rounded(max(alone))} ms"
        shares = [job_ids[singles + caller :: CONCURRENCY] for caller in range(CONCURRENCY)]
        began = time.monotonic()
        cancelled = sum(map(len, pool.map(times_ms, shares)))
        yield f"Cancels per second, {CONCURRENCY} callers", rounded(cancelled / (time.monotonic() - began))


def list_queued(broker: Broker, pair: ClientPair) -> Iterator[Figure]:
    first = list(itertools.islice(pages(broker), PAGES))
    yield "Slowest page of `queued`", f"{rounded(max(ms for _, ms in first))} ms"
    # A page that runs out of time has fewer jobs.
    yield "Jobs in the emptiest page", str(min(rows for rows, _ in first))
    # Its key has no other jobs, so only a pause keeps this job queued.
    broker.command("pause", QUEUE, SUBSCRIBER)
    pair.producer.enqueue(Load(1, 1))
    began = time.monotonic()
    rare = []
    search = f"over {STEP_SECONDS} s"
    for page in pages(broker, "--key", "rare"):
        rare.append(page)
        if time.monotonic() - began > STEP_SECONDS:
            break
    else:
        search = f"{rounded(time.monotonic() - began)} s"
        if (found := sum(rows for rows, _ in rare)) != 1:
            raise Failure(f"the list has {found} jobs of the rare key instead of one")
    broker.command("unpause", QUEUE, SUBSCRIBER)
    yield "Slowest page for a key with one job", f"{rounded(max(ms for _, ms in rare))} ms"
    yield "All pages of that key", search


def pages(broker: Broker, *flags: str) -> Iterator[tuple[int, float]]:
    """Yields the number of jobs in each page, and its time in milliseconds."""
    command = ["jobs", QUEUE, SUBSCRIBER, "--state", "queued", "--limit", str(PAGE_JOBS), "--format", "json", *flags]
    cursor: list[str] = []
    while True:
        began = time.monotonic()
        page = json.loads(broker.command(*command, *cursor))
        if page["warnings"]:
            raise Failure(f"a page has the warnings {page['warnings']}")
        yield len(page["jobs"]), (time.monotonic() - began) * 1000
        if "cursor" not in page:
            return
        cursor = [f"--cursor={page['cursor']}"]


def retry(broker: Broker, pair: ClientPair, dead: range) -> Iterator[Figure]:
    pair.new_runs()
    pair.wait_for_any()
    began = time.monotonic()
    retried = json.loads(broker.command("retry", QUEUE, "--task", "failing", "--yes", "--format", "json"))["jobs"]
    if retried != len(dead):
        raise Failure(f"{retried} of {len(dead)} dead jobs were retried")
    yield f"Retry of {retried:,} dead jobs: stored after", f"{rounded(time.monotonic() - began)} s"
    time.sleep(STEP_SECONDS)
    runs = pair.new_runs()
    starts = [run.started / 1e6 for run in runs if run.number in dead]
    if not starts:
        raise Failure(f"no retried job has run within {STEP_SECONDS} s")
    ended = max(starts) if len(starts) >= retried else time.monotonic()
    others = sorted(run.started / 1e6 for run in runs if run.number not in dead and began < run.started / 1e6 < ended)
    yield "Retried jobs per second", rounded(len(starts) / (ended - began))
    yield "The other task's jobs per second meanwhile", rounded(len(others) / (ended - began))
    longest = max(later - earlier for earlier, later in itertools.pairwise([began, *others, ended]))
    yield "Its longest time without a start", f"{rounded(longest * 1000)} ms"
