"""Defining tasks, and testing an application without a broker."""

import asyncio
import inspect
import math
import threading
from datetime import datetime, timedelta

import pytest

from hqueue_sdk import aio
from hqueue_sdk.tasks import Cancelled, Enqueued, Tasks, current_message

tasks = Tasks("jobs")


@tasks.task
def mail(to, subject="Hello"):
    """Sends a mail."""
    return to, subject, current_message().attempt


def test_a_task_can_be_called_like_its_function():
    assert mail("a") == ("a", "Hello", 1)
    assert (mail.name, mail.__doc__, str(inspect.signature(mail))) == ("mail", "Sends a mail.", "(to, subject='Hello')")


def test_enqueues_and_cancels_are_recorded_from_every_thread():
    with tasks.recording() as enqueued:
        thread = threading.Thread(target=mail.enqueue, args=[("a", "b")])
        thread.start()
        thread.join()
        asyncio.run(mail.using(key="acme", name="trial", delay=60).aenqueue("c", subject="Bye"))
        assert [tasks.cancel("trial"), asyncio.run(tasks.acancel("trial", key="acme"))] == [False, True]
    assert enqueued == [
        Enqueued(task="mail", arguments={"to": ["a", "b"]}),
        Enqueued(task="mail", arguments={"to": "c", "subject": "Bye"}, key="acme", name="trial", delay=60),
    ]
    assert enqueued.cancelled == [Cancelled(name="trial"), Cancelled(name="trial", key="acme")]


def test_recorded_names_are_replaced_and_kept():
    with tasks.recording():
        receipts = [mail.using(name="n", delay=1, if_pending=each).enqueue("a") for each in (None, None, "keep")]
    assert [(each.replaced, each.duplicate) for each in receipts] == [(False, False), (True, False), (False, True)]


@pytest.mark.parametrize("args", [(), (1, 2, 3), (b"bytes",), ({1, 2},), (math.nan,), ([{1: "a"}],), ("\ud800",)], ids=ascii)
def test_arguments_must_fit_and_be_json(args):
    with pytest.raises(TypeError, match="invalid arguments for task mail"):
        mail.enqueue(*args)


@pytest.mark.parametrize("options", [{"if_pending": "keep"}, {"every": 60}, {"deliver_at": datetime(2030, 1, 1)}])
def test_a_recording_refuses_what_a_put_refuses(options):
    with tasks.recording() as enqueued, pytest.raises(ValueError):
        mail.using(**options).enqueue("a")
    assert enqueued == []


@pytest.mark.parametrize(
    "policy",
    [
        {"timeout": 0},
        {"timeout": "5s"},
        {"expires": math.nan},
        {"retry_max": timedelta(days=366)},
        {"missed": "drop"},
        {"enqueue_only": True, "attempts": 3},
        {"enqueue_only": True, "every": 60},
    ],
    ids=str,
)
def test_an_invalid_policy_names_its_argument(policy):
    with pytest.raises((TypeError, ValueError), match=next(iter(policy))):
        tasks.task(**policy)


def test_mistakes_are_found_at_definition():
    with pytest.raises(ValueError, match="already a task named 'mail'"):
        tasks.task(name="mail")(lambda: None)
    with pytest.raises(TypeError, match="account"):
        tasks.task(name="report", cron="@daily")(lambda account: None)
    with pytest.raises(ValueError, match="time_zone needs cron"):
        tasks.task(name="report", time_zone="UTC")(lambda: None)
    with pytest.raises(ValueError, match="attempts"):
        tasks.task(attempts=0)
    with pytest.raises(TypeError, match="name="):
        tasks.task("report")
    with pytest.raises(TypeError, match="Client"):
        Tasks("jobs", client=aio.Client())
