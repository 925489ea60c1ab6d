"""Who gets a free slot when subscribers share a limit."""

from unittest.mock import Mock

from hqueue_sdk._scheduler import Member, Scheduler


def test_a_slot_goes_to_the_least_busy_subscriber_that_has_waited_longest() -> None:
    scheduler, started = Scheduler(2), []
    members = {name: Member(2, lambda push: started.append(push.id), Mock()) for name in "abcd"}
    pushes = {name: Mock(id=name) for name in ("a1", "a2", "a3", "b1", "c1", "d1")}
    for name, push in pushes.items():
        scheduler.submit(members[name[0]], push)
    scheduler.withdraw(members["c"], pushes["c1"])
    for name in ("a1", "b1", "d1"):
        scheduler.finish(members[name[0]], pushes[name])
    assert started == ["a1", "a2", "b1", "d1", "a3"]
    members["c"].decline.assert_called_once_with(pushes["c1"])
