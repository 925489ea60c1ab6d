"""`python -m hqueue_sdk.tasks` and its processes."""

import contextlib
import ctypes
import os
import re
import signal
import socket
import subprocess
import sys
import time
import uuid
from pathlib import Path

import pytest
from helpers import TIMEOUT, rows, run_python, wait, wait_until_consumed

from hqueue_sdk._signals import REPEAT_SECONDS

SHOP = """
import asyncio, ctypes, os, subprocess, threading, time
from hqueue_sdk import current_job
from hqueue_sdk.tasks import Tasks, _alarm

_alarm._POSTPONE_SECONDS = 0.5
tasks = Tasks("q")
other = Tasks("other")
invalid = Tasks("no such name!")
running = threading.Lock()

def say(word):
    with open(word, "a") as file:
        file.write(f"{os.getpid()}\\n")

def is_first(word):
    say(word)
    return len(open(word).readlines()) == 1

@tasks.task
def alone():
    if not running.acquire(blocking=False):
        return say("overlapped")
    time.sleep(0.02)
    running.release()
    say("alone")

other.task(name="alone")(lambda: alone())

@tasks.task
def slow():
    say("slow")
    while not os.path.exists("gate"):
        if current_job().is_stopping:
            say("stopping")
        time.sleep(0.02)
    say("finished")

# A job without attempts to spare has to start within its timeout, even on a busy machine.
@tasks.task(timeout=4, retry_max=0.1, attempts=2)
def hang():
    if is_first("hang"):
        time.sleep(3600)

@tasks.task(timeout=0.5, retry_max=0.1)
async def block_the_loop():
    if is_first("block_the_loop"):
        time.sleep(3600)

@tasks.task(attempts=1)
async def bystander():
    if is_first("bystander"):
        await asyncio.sleep(3600)

@tasks.task(retry_max=0.1)
def crash():
    if is_first("crash"):
        os._exit(3)

@tasks.task(retry_max=0.1)
def hold_the_gil():
    if is_first("hold_the_gil"):
        ctypes.PyDLL(None).sleep(3600)

@tasks.task(timeout=4, attempts=1)
def convert(end):
    if is_first("convert"):
        # Only the descent identifies a program without an environment, and only the environment one whose parent has died.
        script = "sleep 600 & echo $! $$ >programs; wait"
        program = subprocess.Popen(script, shell=True, start_new_session=True, env={} if end == "hang" else None)
        while not os.path.exists("programs") or not os.path.getsize("programs"):
            time.sleep(0.01)
        if end == "crash":
            os._exit(3)
        if end == "hang":
            program.wait()
            say("woken")

@tasks.task
def leave_an_orphan():
    subprocess.run("sleep 0.2 & echo $! >orphan", shell=True)

if os.path.exists("broken"):
    os._exit(0)
"""
# This makes the command inherit orphans, as a container's first process does.
SUBREAPER = "import ctypes, os, sys; assert ctypes.CDLL(None).prctl(36, 1, 0, 0, 0) == 0; os.execv(sys.argv[1], sys.argv[1:])"


@pytest.fixture
def start(broker, tmp_path):
    def start(*arguments, through=("env", "--default-signal=HUP"), pass_fds=()):
        command = [*through, sys.executable, "-m", "hqueue_sdk.tasks", *arguments]
        environment = os.environ | {"HQUEUE_CONNECT": broker.url}
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True, "pass_fds": pass_fds}
        process = stack.enter_context(subprocess.Popen(command, cwd=tmp_path, env=environment, start_new_session=True, **pipes))
        stack.callback(process.kill)
        return process

    (tmp_path / "shop.py").write_text(SHOP)
    with contextlib.ExitStack() as stack:
        yield start


@pytest.fixture
def said(tmp_path):
    """Waits until a word was said often enough, and returns the ids of the processes that said it."""

    def said(word, count=1):
        file = tmp_path / word
        wait(lambda: file.exists() and len(file.read_text().split()) >= count)
        return file.read_text().split()

    return said


def is_alive(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


def errors_of(process, status):
    """The children have the same pipes, so this also waits for them."""
    _, errors = process.communicate(timeout=TIMEOUT)
    assert process.returncode == status, errors
    return errors


@pytest.mark.parametrize(("target", "beginning"), [("shop:tasks", b"Running the tasks"), ("shop:invalid", b"error: ")])
def test_unbuffered_output_is_written_in_whole_lines(start, target, beginning):
    # Each write is one datagram.
    reading, writing = socket.socketpair(type=socket.SOCK_DGRAM)
    with reading, writing:
        redirect = f'PYTHONUNBUFFERED=1 exec "$0" "$@" >&{writing.fileno()} 2>&1'
        start(target, through=("bash", "-c", redirect), pass_fds=[writing.fileno()])
        reading.settimeout(TIMEOUT)
        written = reading.recv(4096)
    assert written.startswith(beginning)
    assert written.endswith(b"\n")


def test_queues_are_announced_and_share_the_concurrency(start, said, client, queue):
    for each in [queue, client.ensure_queue("other", partitions=1, ttl=3600)] * 5:
        each.put("alone", "")
    worker = start("shop:tasks", "shop:other", "--concurrency", "1")
    printed = {worker.stdout.readline() for _ in range(4)}
    assert printed > {"Running the tasks of queue q\n", "Running the tasks of queue other\n", "  Tasks: alone\n"}
    said("alone", 10)
    worker.terminate()
    errors_of(worker, 0)


def test_a_replacement_keeps_a_newer_schedule_but_a_new_command_does_not(start, broker, queue, tmp_path: Path) -> None:
    def stored() -> list[str]:
        return [row["cron"] for row in rows(broker, "delayed", "list", "q")]

    (tmp_path / "shop.py").write_text(SHOP + 'tasks.task(name="report", cron="0/15 3 * * mon")(lambda: None)')
    worker = start("shop:tasks")
    assert worker.stdout.readline().startswith("Running")
    declared = stored()
    queue.put("report", "{}", name="report", key="report", cron="0 5 * * *")
    queue.put("crash", "")
    warning = next(line for line in worker.stderr if "differs from the code" in line)
    assert "'report'" in warning
    assert "0 5 * * * UTC" in warning
    assert stored() == ["0 5 * * *"]
    assert start("shop:tasks").stdout.readline().startswith("Running")
    assert stored() == declared


def test_a_replacement_keeps_the_options_of_a_newer_deployment(start, said, broker, queue, tmp_path):
    # Django's worker command has options in its settings, and shares the supervisor.
    with_options = 'plain = tasks._subscription\ntasks._subscription = lambda *given, **_: plain(*given[:3], {"max-attempts": os.environ["ATTEMPTS"]})'
    (tmp_path / "shop.py").write_text(SHOP + with_options)

    def deploy(attempts):
        worker = start("shop:tasks", through=("env", f"ATTEMPTS={attempts}"))
        assert worker.stdout.readline().startswith("Running")
        return worker

    deploy(7)
    newer = deploy(9)
    newer.terminate()
    errors_of(newer, 0)
    queue.put("crash", "")
    said("crash", 2)
    assert "max-attempts = 9" in broker.run("definitions", "q")


def test_a_replacement_declares_a_schedule_that_was_edited_in_place(start, broker, queue, tmp_path: Path) -> None:
    (tmp_path / "shop.py").write_text(SHOP + 'tasks.task(name="report", cron=open("cron").read())(lambda: None)')
    (tmp_path / "cron").write_text("0 3 * * *")
    assert start("shop:tasks", "--max-jobs", "1").stdout.readline().startswith("Running")

    def is_stored_after_a_job(cron: str) -> bool:
        """A spare may have imported the earlier rule, so this can take several replacements."""
        queue.put("alone", "")
        wait_until_consumed(broker)
        return rows(broker, "delayed", "list", "q")[0]["cron"] == cron

    for cron in ["0 5 * * *", "0 3 * * *"]:
        (tmp_path / "cron").write_text(cron)
        wait(lambda cron=cron: is_stored_after_a_job(cron))


def test_a_schedule_that_is_defined_after_the_start_replaces_the_stored_one(start, broker, queue, tmp_path: Path) -> None:
    plugin = """
tasks.task(name="early", every=86400)(lambda: None)

@tasks.task
def load_plugin():
    tasks.task(name="report", cron="0 4 * * *")(lambda: None)
"""
    (tmp_path / "shop.py").write_text(SHOP + plugin)
    queue.put("report", "{}", name="report", key="report", cron="0 5 * * *")
    assert start("shop:tasks").stdout.readline().startswith("Running")
    queue.put("load_plugin", "{}")
    wait(lambda: rows(broker, "delayed", "list", "q", "--task", "report")[0]["cron"] == "0 4 * * *")


def test_a_process_is_replaced_after_max_jobs(start, said, queue):
    for _ in range(5):
        queue.put("alone", "", key="k")
    start("shop:tasks", "--max-jobs", "2")
    pids = said("alone", 5)
    assert max(map(pids.count, pids)) == 2


@pytest.fixture
def prepared(start, said, queue, tmp_path: Path) -> tuple[subprocess.Popen[str], str, str]:
    """A command, its child that is one job from the limit, and its spare, which waits."""
    announce = """
from hqueue_sdk.tasks._child import Child
wait_as_spare = Child._wait_as_spare

async def announce(child):
    say("spare")
    await wait_as_spare(child)
    if child._worker.kept_schedules.keys() == {"q/report"}:
        say("keeps_schedules")

Child._wait_as_spare = announce
tasks.task(name="report", every=86400)(lambda: None)
"""
    (tmp_path / "shop.py").write_text(SHOP + announce)
    worker = start("shop:tasks", "--max-jobs", "2")
    assert worker.stdout.readline().startswith("Running")
    queue.put("alone", "")
    return worker, said("alone")[0], said("spare")[0]


def test_a_spare_takes_over_at_the_limit(prepared, said, queue) -> None:
    _, old, spare = prepared
    for _ in range(2):
        queue.put("alone", "", key="k")
    assert said("alone", 3) == [old, old, spare]
    assert said("keeps_schedules")[0] == spare
    wait(lambda: not is_alive(old))


@pytest.mark.parametrize(("kill", "number"), [(os.kill, signal.SIGTERM), (os.killpg, signal.SIGINT), (os.kill, signal.SIGKILL)])
def test_a_spare_ends_with_the_command(prepared, kill, number: int) -> None:
    worker, _, _ = prepared
    kill(worker.pid, number)
    assert not re.search("Traceback|killing|destroyed", errors_of(worker, -number if number == signal.SIGKILL else 0))


@pytest.mark.parametrize("victim", ["child", "spare"])
def test_a_crash_near_the_limit_leads_to_a_new_process(prepared, said, queue, victim: str) -> None:
    _, old, spare = prepared
    os.kill(int(old if victim == "child" else spare), signal.SIGKILL)
    wait(lambda: not os.path.exists(f"/proc/{spare}"))
    for _ in range(2):
        queue.put("alone", "", key="k")
    assert said("alone", 3)[2] not in (old, spare)


def test_a_process_with_a_hung_job_is_replaced_and_finishes_its_other_jobs(start, said, queue, tmp_path):
    start("shop:tasks", "--drain-timeout", "0")
    queue.put("slow", "", key="a")
    [old] = said("slow")
    queue.put("hang", "", key="b")
    assert said("hang", 2)[1] != old
    (tmp_path / "gate").touch()
    assert said("finished") == [old]
    wait(lambda: not os.path.exists(f"/proc/{old}"))


def give_slots(directory, *names):
    """Defines `shop:own`, which has only these tasks, each with one slot."""
    policies = {"hang": "timeout=0.5, retry_max=0.1"}
    lines = [f"own.task(slots=1, {policies.get(name, '')})({name}._function)" for name in names]
    (directory / "shop.py").write_text("\n".join([SHOP, "own = Tasks('q')", *lines]))


def test_each_process_has_the_slots_of_a_task(start, said, queue, tmp_path):
    give_slots(tmp_path, "slow", "alone")
    for key in "abcd":
        queue.put("slow", "", key=key)
    worker = start("shop:own", "shop:other", "--processes", "2", "--concurrency", "1", "--health-file", "alive")
    said("slow", 2)
    queue.put("alone", "")
    said("alone")
    wait((tmp_path / "alive").exists)
    assert len(said("slow")) == len(set(said("slow"))) == 2
    (tmp_path / "gate").touch()
    said("finished", 4)
    worker.terminate()
    errors_of(worker, 0)


@pytest.mark.parametrize(("task", "flags"), [("hang", []), ("alone", ["--max-jobs", "1"])])
def test_a_replaced_process_finishes_the_jobs_in_all_slots(start, said, queue, tmp_path, task, flags):
    give_slots(tmp_path, "slow", task)
    start("shop:own", "--drain-timeout", "0", *flags)
    queue.put("slow", "", key="a")
    [old] = said("slow")
    for _ in range(2):
        queue.put(task, "", key="b")
    assert said(task, 2)[1] != old
    (tmp_path / "gate").touch()
    assert said("finished") == [old]
    wait(lambda: not is_alive(old))


def test_async_jobs_leave_a_loop_that_a_hung_job_blocks(start, said, queue):
    start("shop:tasks")
    queue.put("bystander", "", key="a")
    [old] = said("bystander")
    queue.put("block_the_loop", "", key="b")
    assert said("bystander", 2)[1] != old
    wait(lambda: not os.path.exists(f"/proc/{old}"))


@pytest.mark.parametrize("task", ["crash", "hold_the_gil"])
def test_a_lost_process_is_replaced(start, said, broker, queue, task):
    broker.run("add_subscriber", "q", "tasks", "--from", "earliest", "--ordering", "key", "--worker-timeout", "5s")
    queue.put(task, "")
    worker = start("shop:tasks")
    old = said(task, 2)[0]
    worker.terminate()
    assert f"worker process {old} has ended" in errors_of(worker, 0)


@pytest.mark.parametrize(("kill", "number"), [(os.kill, signal.SIGTERM), (os.killpg, signal.SIGTERM), (os.killpg, signal.SIGHUP)])
def test_a_signal_drains_every_process(start, said, broker, queue, tmp_path, kill, number):
    worker = start("shop:tasks", "--processes", "2", "--concurrency", "1")
    for key in "ab":
        queue.put("slow", "", key=key)
    assert len(set(said("slow", 2))) == 2
    kill(worker.pid, number)
    # Unlike the same signal again, this cannot merge with the first.
    kill(worker.pid, signal.SIGINT)
    wait(lambda: len(set(said("stopping"))) == 2)
    (tmp_path / "gate").touch()
    assert "could not report" not in errors_of(worker, 0)
    wait_until_consumed(broker)


def test_a_drain_without_a_broker_logs_its_finished_jobs(start, said, broker, queue, tmp_path: Path) -> None:
    worker = start("shop:tasks")
    job_id = queue.put("slow", "").job_id
    said("slow")
    worker.terminate()
    broker.kill()
    (tmp_path / "gate").touch()
    assert errors_of(worker, 0).count(f"they may run again: total 1, job ids {job_id}\n") == 1


def test_a_later_signal_ends_the_drain(start, said, queue):
    worker = start("shop:tasks")
    queue.put("slow", "")
    said("slow")
    worker.terminate()
    said("stopping")
    time.sleep(REPEAT_SECONDS)
    worker.terminate()
    errors_of(worker, -signal.SIGTERM)


@pytest.mark.parametrize("obstacle", ["the limit on children", "a port", "a broken deployment"])
def test_jobs_keep_starting_while_a_process_cannot_be_replaced(start, said, queue, tmp_path, obstacle):
    if obstacle == "a port":
        listen = f"import socket; port = socket.socket(socket.AF_UNIX); port.bind('\\x00{uuid.uuid4()}'); port.listen()"
        (tmp_path / "shop.py").write_text(SHOP + listen)
    start("shop:tasks", "--max-jobs", "1", "--drain-timeout", "0")
    for turn in (1, 2, 3):
        queue.put("slow", "")
        busy = said("slow", turn)
        if obstacle == "a broken deployment":
            (tmp_path / "broken").touch()
        queue.put("alone", "")
        said("alone", turn)
    assert len(set(busy)) == (2 if obstacle == "the limit on children" else 1)
    (tmp_path / "broken").unlink(missing_ok=True)
    (tmp_path / "gate").touch()
    assert sorted(said("finished", 3)) == sorted(busy)
    wait(lambda: not any(map(is_alive, busy)))
    for turn in (4, 5):
        queue.put("alone", "")
        # Until the job has returned, its process could take the next one too.
        wait(lambda turn=turn: not is_alive(said("alone", turn)[-1]))
    assert len(set(said("alone")[-3:])) == 3


def test_the_retry_of_a_hung_job_waits_for_the_next_process(start, said, broker, queue, tmp_path):
    worker = start("shop:tasks")
    assert worker.stdout.readline().startswith("Running")
    (tmp_path / "broken").touch()
    queue.put("hang", "")
    wait(lambda: "an earlier run of this job" in broker.run("attempts", "q", "tasks", "--format", "json"))
    (tmp_path / "broken").unlink()
    assert len(set(said("hang", 2))) == 2


def test_a_child_that_exits_quietly_has_failed_to_start(start, tmp_path):
    (tmp_path / "broken").touch()
    assert "has failed to start" in errors_of(start("shop:tasks", "--processes", "3"), 1)


@pytest.mark.parametrize("end", ["hang", "crash"])
def test_the_programs_of_an_unfinished_job_end_with_its_process(start, said, queue, tmp_path, end):
    start("shop:tasks")
    queue.put("convert", f'{{"end": "{end}"}}')
    programs = said("programs", 2)
    wait(lambda: not any(map(is_alive, programs)))
    assert not (tmp_path / "woken").exists()


def test_a_finished_job_may_leave_a_program_running(start, said, queue):
    start("shop:tasks", "--max-jobs", "1")
    queue.put("convert", '{"end": "return"}')
    programs = said("programs", 2)
    wait(lambda: not is_alive(said("convert")[0]))
    for turn in (1, 2):
        queue.put("alone", "")
        said("alone", turn)
    assert all(map(is_alive, programs))
    os.killpg(int(programs[1]), signal.SIGKILL)


@pytest.mark.parametrize(
    "code",
    [
        "held = socket.create_server(('127.0.0.1', 0))",
        "held = socket.socket(type=socket.SOCK_DGRAM); held.bind(('127.0.0.1', 0))",
        "held = tempfile.TemporaryFile(); fcntl.flock(held, fcntl.LOCK_EX)",
    ],
    ids=["tcp", "udp", "lock"],
)
def test_what_a_replacement_may_need_is_noticed(code):
    imports = "import fcntl, socket, tempfile; from hqueue_sdk.tasks._ports import holds_port"
    done = run_python(f"{imports}; others = socket.socketpair(), socket.socket(); print(holds_port()); {code}; print(holds_port())")
    assert done.stdout.split() == ["False", "True"]


def test_orphans_are_reaped(start, said, queue):
    start("shop:tasks", through=[sys.executable, "-c", SUBREAPER])
    queue.put("leave_an_orphan", "")
    [orphan] = said("orphan")
    wait(lambda: not os.path.exists(f"/proc/{orphan}"))


def test_the_health_file_is_fresh_only_with_a_broker(start, broker, tmp_path):
    def age():
        return time.time() - file.stat().st_mtime

    file = tmp_path / "alive"
    worker = start("shop:tasks", "--health-file", "alive")
    wait(file.exists)
    broker.kill()
    wait(lambda: age() > 3)
    broker.start()
    wait(lambda: age() < 1)
    worker.terminate()
    errors_of(worker, 0)
    assert not file.exists()


def test_the_health_file_never_appears_if_the_worker_cannot_start(start, tmp_path):
    """Polling would miss a file that exists for a moment, so the kernel reports each one that is created."""
    in_create = 0x100
    libc = ctypes.CDLL(None)
    with open(libc.inotify_init(), "rb", buffering=0) as events:
        assert libc.inotify_add_watch(events.fileno(), bytes(tmp_path), in_create) >= 0
        (tmp_path / "broken").touch()
        errors_of(start("shop:tasks", "--health-file", "alive"), 1)
        created = events.read(65536)
    assert b"broken" in created
    assert b"alive" not in created


def test_the_log_has_a_level_and_a_line_for_each_job(start, broker, queue):
    expected = {queue.put("alone", "").job_id: "succeeded", queue.put("alone", "[]").job_id: "was rejected"}
    worker = start("shop:tasks", "--log-level", "INFO", "--log-jobs")
    assert worker.stdout.readline().startswith("Running")
    wait_until_consumed(broker)
    worker.terminate()
    log = errors_of(worker, 0)
    assert "the worker of queue 'q' is ready" in log
    runs = re.findall(r"INFO .* task 'alone' (.*) after .* attempt 1 \(job (.*)\)", log)
    assert sorted((job_id, outcome) for outcome, job_id in runs) == sorted(expected.items())


def test_children_end_with_their_parent(start, said, queue):
    worker = start("shop:tasks")
    queue.put("slow", "")
    said("slow")
    worker.kill()
    errors_of(worker, -signal.SIGKILL)


@pytest.mark.parametrize(
    ("arguments", "status", "text"),
    [
        ("shop", 2, "shop.jobs:tasks"),
        ("shop:tasks --processes 0", 2, "positive"),
        ("shop:tasks --health-file no/such/directory", 1, "cannot write the health file"),
        ("shop:tasks --health-file shop.py", 1, "not an empty file"),
        ("missing:tasks", 1, "No module named 'missing'"),
        ("shop:slow", 1, "must be a Tasks object"),
        ("shop:tasks shop:invalid", 1, "no such name!"),
    ],
)
def test_a_mistake_ends_the_command(start, arguments, status, text):
    assert text in errors_of(start(*arguments.split()), status)
