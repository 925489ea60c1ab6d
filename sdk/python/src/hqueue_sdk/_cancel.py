"""Cancels a delayed put by its handle or its name.

A call that may have taken effect is not repeated, because the repeat would report that nothing was pending.
"""

from . import _decode, _encode, _fields
from ._brokers import Brokers
from ._errors import Error, ErrorCode, has_code
from ._message import Data


async def cancel(brokers: Brokers, queue: str, handle: str | None, name: str | None, key: Data | None) -> bool:
    if handle is not None and name is None and key is None:
        return await _by_handle(brokers, queue, handle)
    if handle is None and name is not None:
        return await _by_name(brokers, queue, name, key)
    raise ValueError("cancel takes either a handle, or a name and its key")


async def _by_handle(brokers: Brokers, queue: str, handle: str) -> bool:
    try:
        await brokers.call_at_most_once(
            "cancelDelayed",
            _decode.VOID,
            _encode.string(_fields.CANCEL_DELAYED_ARGS_QUEUE_NAME, queue),
            _encode.text(_fields.CANCEL_DELAYED_ARGS_HANDLE, "handle", handle),
        )
        return True
    except Error as error:
        if not has_code(error, ErrorCode.NOT_FOUND):
            raise
    # A missing queue has the same code, and stays an error.
    await brokers.retrying(lambda: brokers.owners(queue))
    return False


async def _by_name(brokers: Brokers, queue: str, name: str, key: Data | None) -> bool:
    was_pending: bool = await brokers.call_at_most_once("cancelNamed", _decode.BOOL, *encode_named(queue, name, key))
    return was_pending


def encode_named(queue: str, name: str, key: Data | None) -> list[bytes]:
    return [
        _encode.string(_fields.CANCEL_NAMED_ARGS_QUEUE_NAME, queue),
        _encode.text(_fields.CANCEL_NAMED_ARGS_NAME, "name", name),
        _encode.string(_fields.CANCEL_NAMED_ARGS_KEY, b"" if key is None else key),
    ]
