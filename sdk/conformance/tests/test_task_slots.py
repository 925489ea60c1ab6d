"""A task with slots of its own runs only in them, and no other task does."""

import contextlib
import io
import os
from pathlib import Path

from hqueue_sdk import _fields as idl
from proxy import Proxy
from service import Serve
from support import Broker, most_at_once, wait
from wire import Fields, decode


def registrations(proxy: Proxy) -> dict[tuple[str, ...], Fields]:
    """Returns the latest registration for each list of tasks."""
    found = {}
    for arguments in proxy.attaches:
        registration = decode(io.BytesIO(arguments))[idl.ATTACH_ARGS_REGISTRATION]
        names = sorted(task[idl.TASK_TOPIC].decode() for task in registration.get(idl.REGISTRATION_TASKS, []))
        found[tuple(names)] = registration
    return found


def test_slots_limit_a_task_and_leave_the_others_free(broker: Broker, serve: Serve, tmp_path: Path) -> None:
    exports = [f"export{n}/until1" for n in range(6)]
    worker = serve(broker.url, "mail", "export,slots=2")
    worker.enqueue(*(f"export {each}" for each in exports))
    worker.work(concurrency=1)
    wait("two exports", lambda: len(worker.said("begin")) >= 2)
    worker.enqueue("mail a", "mail b")
    worker.wait_for("done", "a", "b")
    assert len(worker.said("begin")) == 4
    (tmp_path / "1").touch()
    worker.wait_for("done", *exports)
    assert most_at_once(worker.finish()) == 3


def test_slots_are_reserved_for_their_task(broker: Broker, serve: Serve) -> None:
    worker = serve(broker.url, "mail", "reset,slots=1").work(concurrency=1)
    worker.enqueue("mail long/until1")
    worker.wait_for("begin", "long/until1")
    worker.enqueue("mail waiting", "reset a", "reset b")
    worker.wait_for("done", "a", "b")
    assert worker.attempts("waiting") == []


def test_a_worker_whose_tasks_all_have_slots_gets_no_other_job(broker: Broker, serve: Serve) -> None:
    worker = serve(broker.url, "mail,slots=1,attempts=1", "tick,slots=1,every=1000", "sms,enqueue-only")
    worker.enqueue("sms foreign", "mail a", "mail b/fail")
    worker.work().wait_for("done", "a", "tick")
    wait("the task's policy", lambda: broker.rows("dlq", "list", "q", "tasks"))
    assert broker.rows("attempts", "q", "tasks", "--topic", "sms") == []
    assert worker.finish().logged("schedule") == []


def test_each_attachment_names_its_task_and_the_main_worker(proxy: Proxy, serve: Serve) -> None:
    worker = serve(proxy.url, "mail", "sms", "export,slots=2", "reset,slots=1").work()
    worker.enqueue("mail a", "export b", "reset c")
    worker.wait_for("done", "a", "b", "c")
    found = registrations(proxy)
    main = found["mail", "sms"]
    own = [found[("export",)], found[("reset",)]]
    assert idl.REGISTRATION_MAIN_WORKER_ID not in main
    assert len({each[idl.REGISTRATION_WORKER_ID] for each in (main, *own)}) == 3
    assert [each[idl.REGISTRATION_CONNECTIONS] for each in (main, *own)] == [b"4", b"2", b"1"]
    for each in own:
        assert each[idl.REGISTRATION_MAIN_WORKER_ID] == main[idl.REGISTRATION_WORKER_ID]
        assert not each.get(idl.REGISTRATION_CONNECTIONS_IS_DEFAULT)


def test_a_stop_drains_all_slots_together(broker: Broker, serve: Serve, tmp_path: Path) -> None:
    worker = serve(broker.url, "mail", "export,slots=2").work()
    worker.enqueue("mail a/hang1", "export b/hang2", "mail c/until9", "export d/until9")
    worker.wait_for("begin", "a/hang1", "b/hang2", "c/until9", "d/until9")
    worker.process.stdin.close()
    worker.wait_for("stopping", "c/until9", "d/until9")
    (tmp_path / "1").touch()
    worker.wait_for("done", "a/hang1")
    (tmp_path / "2").touch()
    assert worker.finish().lines[-2:] == [["done", "b/hang2"], ["closed"]]


def test_a_warning_about_the_registration_is_logged_once(broker: Broker, serve: Serve) -> None:
    broker.create_queue("q")
    broker.run("add_subscriber", "q", "tasks", "--ordering", "key", "--max-attempts", "7")
    worker = serve(broker.url, "mail", "export,slots=1").work("max-attempts=3")
    worker.enqueue("mail a", "export b")
    worker.wait_for("done", "a", "b")
    assert len(worker.finish().logged("max-attempts")) == 1


def test_the_sdk_refuses_too_many_slots(broker: Broker, serve: Serve) -> None:
    worker = serve(broker.url, "mail,slots=10001")
    with contextlib.suppress(BrokenPipeError):
        os.write(worker.process.stdin.fileno(), b"work 1\n")
    worker.wait_for("fatal", "CLIENT")
