"""Converts between the arguments of a call and the value of a job, which is a JSON object of the given arguments by name."""

import json
from collections.abc import Mapping, Sequence
from inspect import Parameter, Signature
from typing import Any

from .._errors import Reject

_REST = "*"
"""Holds the list for a `*args` parameter. No parameter can have this name."""


def encode(task: str, signature: Signature, args: Sequence[object], kwargs: Mapping[str, object]) -> bytes:
    """Raises TypeError if the arguments do not fit the signature, or are not JSON."""
    try:
        named = _by_name(signature, args, kwargs)
        value = json.dumps(named, allow_nan=False, ensure_ascii=False, separators=(",", ":")).encode()
        _check_keys(named)
    except (TypeError, ValueError, RecursionError) as error:
        raise TypeError(f"invalid arguments for task {task}: {error}") from None
    return value


def _by_name(signature: Signature, args: Sequence[object], kwargs: Mapping[str, object]) -> dict[str, object]:
    named: dict[str, object] = {}
    for name, value in signature.bind(*args, **kwargs).arguments.items():
        kind = signature.parameters[name].kind
        if kind is not Parameter.VAR_KEYWORD:
            named[_REST if kind is Parameter.VAR_POSITIONAL else name] = value
        elif reserved := value.keys() & {_REST, *named}:
            raise TypeError(f"the keyword {reserved.pop()!r} is reserved for positional arguments")
        else:
            named.update(value)
    return named


def _check_keys(value: object) -> None:
    """`json` would turn the key 1 into "1", so the task would get another dict than the one that was enqueued."""
    if isinstance(value, dict):
        for key, item in value.items():
            if not isinstance(key, str):
                raise TypeError(f"the keys of a dict must be str, not {type(key).__name__}")
            _check_keys(item)
    elif isinstance(value, list | tuple):
        for item in value:
            _check_keys(item)


def decode(signature: Signature, value: bytes) -> tuple[list[Any], dict[str, Any]]:
    """Returns the arguments to call with. Raises Reject if the value is neither empty nor a JSON object."""
    try:
        named = json.loads(value) if value else {}
    except (ValueError, RecursionError) as error:
        raise Reject(f"the value is not a JSON object: {error}") from None
    if not isinstance(named, dict):
        raise Reject("the value is not a JSON object")
    rest = named.pop(_REST, [])
    args = []
    for name, parameter in signature.parameters.items():
        if parameter.kind is Parameter.POSITIONAL_ONLY or (rest and parameter.kind is Parameter.POSITIONAL_OR_KEYWORD):
            if name not in named and parameter.default is Parameter.empty:
                raise TypeError(f"missing a required argument: {name!r}")
            args.append(named.pop(name, parameter.default))
    return [*args, *rest], named
