"""`Tasks` with a client that is not a real one."""

from collections.abc import Callable
from unittest import mock

import pytest

import hqueue_sdk
from hqueue_sdk.tasks import Tasks


class Fake(hqueue_sdk.Client):
    def __init__(self) -> None:
        self.queue = mock.Mock()


@pytest.mark.parametrize("has_broker", [False, True])
@pytest.mark.parametrize(
    "new_client",
    [Fake, lambda: mock.create_autospec(hqueue_sdk.Client, instance=True), lambda: mock.Mock(spec=hqueue_sdk.Client())],
    ids=["subclass", "autospec", "spec of an instance"],
)
def test_a_recording_and_the_queue_need_no_real_client(
    request: pytest.FixtureRequest, new_client: Callable[[], hqueue_sdk.Client], has_broker: bool
) -> None:
    client = new_client()
    tasks = Tasks("q", client=client)
    greet = tasks.task(lambda name: None)
    if has_broker:
        request.getfixturevalue("hqueue_broker")
    with tasks.recording() as enqueued:
        greet.enqueue("ann")
    assert len(enqueued) == 1
    assert tasks.queue is client.queue.return_value
