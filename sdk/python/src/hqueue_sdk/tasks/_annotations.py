"""Reads a function's signature and annotations, although the names in them may exist only for type checkers."""

import datetime
import decimal
import inspect
import types
import typing
import uuid
from annotationlib import Format
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from ._values import TYPES

_NOT_STRINGS = (None, type(None), int, float, bool, ...)


def signature(function: Callable[..., Any], *, follow_wrapped: bool) -> inspect.Signature:
    """Leaves the undefined names in deferred annotations as forward references."""
    return inspect.signature(function, follow_wrapped=follow_wrapped, annotation_format=Format.FORWARDREF)


def type_of(function: Callable[..., Any], parameter: inspect.Parameter) -> str | None:
    """Returns the name of one of `TYPES` if, by the annotation, every string in the argument stands for that type."""
    try:
        leaves = _leaves(parameter.annotation, getattr(inspect.unwrap(function), "__globals__", {}))
    except Exception:  # noqa: BLE001 - an annotation can be any expression, and must not fail a job
        return None
    return next((name for name, each in TYPES.items() if leaves == {each}), None)


def _leaves(annotation: Any, names: dict[str, Any]) -> set[object]:
    annotation = getattr(annotation, "__forward_arg__", annotation)
    if isinstance(annotation, str):
        return _leaves(_evaluate(annotation, names), names)
    # These belong to a `NewType` and to a `type` statement.
    if aliased := getattr(annotation, "__supertype__", None) or getattr(annotation, "__value__", None):
        return _leaves(aliased, names)
    if parts := _parts(annotation):
        return {leaf for part in parts for leaf in _leaves(part, names)}
    return set() if annotation in _NOT_STRINGS else {annotation}


def _parts(annotation: Any) -> tuple[Any, ...]:
    origin: Any = typing.get_origin(annotation)
    parts = typing.get_args(annotation)
    if origin is typing.Annotated:
        return parts[:1]
    if origin in (typing.Union, types.UnionType):
        return parts
    if isinstance(origin, type) and issubclass(origin, Iterable):
        return parts[1:] if issubclass(origin, Mapping) else parts
    return ()


def _evaluate(annotation: str, names: dict[str, Any]) -> object:
    """Supplies the names that are usually imported under `TYPE_CHECKING`."""
    usual = {**vars(typing), **TYPES, "uuid": uuid, "decimal": decimal}
    if "datetime." in annotation:
        usual["datetime"] = datetime
    return eval(annotation, usual | names)
