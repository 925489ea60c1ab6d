"""Who gets a listener slot while a subscriber waits out the broker's backoff."""

from unittest.mock import Mock

import pytest

from hqueue_sdk._runtime import block_on
from hqueue_sdk._scheduler import Member, Scheduler


@pytest.mark.parametrize(("slots_come_free", "expected"), [(True, "abdce"), (False, "abcde")])
def test_a_slot_is_reserved_only_if_none_came_free_during_the_wait(slots_come_free: bool, expected: str) -> None:
    def finish() -> None:
        scheduler.finish(members[started[-1]], pushes[started[-1]])

    def expire() -> None:
        scheduler._expire(members["c"], pushes["c"])

    async def main() -> None:
        for name, member in members.items():
            member.call_timeout = 1e6
            scheduler.submit(member, pushes[name])
        for step in (finish, expire, finish) if slots_come_free else (expire, finish, finish):
            step()
        scheduler.submit(members["c"], pushes["c"])
        finish()
        finish()

    scheduler, started = Scheduler(1), []
    pushes = {name: Mock(id=name) for name in "abcde"}
    members = {name: Member(1, lambda push: started.append(push.id), Mock()) for name in pushes}
    block_on(main())
    assert "".join(started) == expected
