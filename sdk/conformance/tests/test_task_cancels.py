"""What a worker does when the broker cancels a job, which it does for an operator just as after a timeout."""

from pathlib import Path

import pytest
from hqueue_sdk import _fields as idl
from scripted import ScriptedBroker
from service import HOUR, Serve, dead_letters
from support import Broker, Own, Start, wait


@pytest.mark.parametrize("policy", ["attempts=1", f"attempts=1,timeout={HOUR}", f"attempts=1,timeout={HOUR},slots=2"])
def test_an_operators_cancel_is_only_a_warning(broker: Broker, serve: Serve, policy: str) -> None:
    worker = serve(broker.url, f"export,{policy}").work()
    [job] = worker.call("enqueue-id export a/until1")
    worker.wait_for("begin")
    broker.run("cancel", "q", job)
    worker.wait_for("abandoned")
    wait("the warning", lambda: worker.logged("a job was given up", job))
    assert worker.finish().logged("ERROR") == []


@pytest.mark.parametrize(("policy", "options"), [("attempts=1", ["max-run-time=4s"]), ("attempts=1,timeout=4000,slots=2", [])])
def test_a_limit_in_the_code_ends_the_last_attempt_with_an_error(broker: Broker, serve: Serve, policy: str, options: list[str]) -> None:
    worker = serve(broker.url, f"export,{policy}").work(*options)
    [job] = worker.call("enqueue-id export a/until1")
    wait("the error", lambda: worker.logged("ERROR", "export", job))
    assert len(dead_letters(broker)) == 1


@pytest.mark.parametrize("is_draining", [False, True])
def test_the_answer_to_a_health_check_confirms_a_cancel(own: Own, start: Start, tmp_path: Path, is_draining: bool) -> None:
    scripted = own(ScriptedBroker())
    worker = start(scripted.url, "listen", "q", "s", 1, GATES=tmp_path)
    worker.wait_for("ready")
    stream = scripted.next_stream()
    stream.begin(worker, 0, "running/hang1")
    waiting = stream.push({1: "unwanted"})
    if is_draining:
        worker.process.stdin.close()
        stream.first_frame_with(idl.CONSUMER_FRAME_DETACH)
    stream.results(stream.cancel_with_health_check(waiting))
    (tmp_path / "1").touch()
    worker.wait_for("done", "running/hang1")
    if not is_draining:
        stream.run({2: "wanted"})
    assert "unwanted" not in worker.values("begin")
