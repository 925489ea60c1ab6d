"""The values that an argument can have: those of JSON, and a few types that travel as strings."""

from collections.abc import Callable
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any
from uuid import UUID

SCALARS = frozenset((str, int, float, bool, type(None)))
TYPES: dict[str, type] = {"UUID": UUID, "Decimal": Decimal, "datetime": datetime, "date": date, "time": time}
"""`datetime` comes before `date`, which is its base class."""
MIXED = "mixed"
"""The type of an argument whose strings do not all stand for the same type."""

_PARSERS: dict[str, Callable[[str], object]] = {
    "UUID": UUID,
    "Decimal": Decimal,
    "datetime": datetime.fromisoformat,
    "date": date.fromisoformat,
    "time": time.fromisoformat,
}


def type_of(argument: object) -> str | None:
    """Returns which of `TYPES` the argument is or contains, or `MIXED`. Raises TypeError if it would not arrive as it is."""
    found: set[str] = set()
    _collect(argument, found)
    if len(found) > 1:
        return MIXED
    found.discard("str")
    return found.pop() if found else None


def _collect(value: object, found: set[str]) -> None:
    if isinstance(value, str):
        found.add("str")
    elif value is None or isinstance(value, (int, float)):
        return
    elif isinstance(value, dict):
        for key, item in value.items():
            # `json` would turn the key 1 into "1".
            if not isinstance(key, str):
                raise TypeError(f"the keys of a dict must be str, not {type(key).__name__}")
            _collect(item, found)
    elif isinstance(value, (list, tuple)):
        for item in value:
            _collect(item, found)
    else:
        found.add(_name_of(value))


def _name_of(value: object) -> str:
    for name, each in TYPES.items():
        if isinstance(value, each):
            return name
    raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")


def to_text(value: object) -> str:
    return value.isoformat() if isinstance(value, (date, time)) else str(value)


def restore(value: Any, type_name: str) -> Any:
    """Converts each string in `value`. Raises ValueError or ArithmeticError if one has another form."""
    if isinstance(value, str):
        return _PARSERS[type_name](value)
    if isinstance(value, list):
        return [restore(item, type_name) for item in value]
    if isinstance(value, dict):
        return {key: restore(item, type_name) for key, item in value.items()}
    return value


def paths_of(value: object) -> object:
    """Returns where a valid argument has values of `TYPES`, in the form that `_arguments` describes, or None if it has none."""
    if isinstance(value, dict):
        return {key: paths for key in sorted(value) if (paths := paths_of(value[key]))} or None
    if isinstance(value, (list, tuple)):
        items = [paths_of(item) for item in value]
        if items and items[0] and items.count(items[0]) == len(items):
            return items[:1]
        return {str(index): paths for index, paths in enumerate(items) if paths} or None
    return None if value is None or isinstance(value, (str, int, float)) else _name_of(value)


def restore_paths(value: Any, paths: Any) -> Any:
    """Converts the strings that `paths_of` has found. Lists and dicts may be changed in place."""
    if isinstance(paths, str) and isinstance(value, str):
        return _PARSERS[paths](value)
    if isinstance(paths, list) and isinstance(value, list):
        [common] = paths
        return [restore_paths(item, common) for item in value]
    if not (isinstance(paths, dict) and isinstance(value, (dict, list))):
        raise TypeError(f"unexpected {type(value).__name__}")
    for step, rest in paths.items():
        place = int(step) if isinstance(value, list) else step
        value[place] = restore_paths(value[place], rest)
    return value
