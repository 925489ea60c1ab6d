"""A time in JSON has only as many digits as its fraction needs."""

from datetime import UTC, datetime

import pytest

from hqueue_sdk import MessageId, _decode, _explain, _message

pytestmark = pytest.mark.parametrize(("fraction", "ms"), [("", 0), (".5", 500), (".03", 30), (".032", 32), (".032000001", 32)])


def test_the_time_of_an_explanation(fraction, ms):
    standing = _decode.Standing()
    standing.time = f"2027-01-02T20:01:09{fraction}Z"
    assert _explain._public(standing).time == datetime(2027, 1, 2, 20, 1, 9, 1000 * ms, UTC)


def test_a_time_as_a_position(fraction, ms):
    assert _message.position_id(f"2027-01-02T20:01:09{fraction}Z") == MessageId(1_798_920_069_000 + ms)
