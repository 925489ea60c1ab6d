"""Converts between the arguments of a call and the value of a job, which is a JSON object of the given arguments by name.

What that object cannot say is in a header, which most jobs do not need: `{"positional": 2, "types": [["order", "UUID"]]}`.

- `positional` is how many of the named arguments were passed by position. A decorator can tell the difference, so only a decorated
  function's jobs have it.
- `types` lists the arguments whose strings stand for another type, each by its name or by its index in `*args`.

An argument that mixes such types, or one of them with strings, is in a second header:
`{"user": {"id": "UUID"}, "lines": [{"price": "Decimal"}], "pair": {"1": "date"}}`. An object there selects keys or indexes, and a list
applies its only item to every index.
"""

import contextlib
import functools
import json
import math
from collections.abc import Callable, Mapping, Sequence
from inspect import Parameter, Signature
from typing import Any, NamedTuple

from .._errors import Reject
from .._message import Data
from . import _annotations, _values
from ._forwarding import Forwarding, forwarding

Headers = Mapping[str, Data] | None
Call = tuple[list[Any], dict[str, Any]]

HEADER = "python-arguments"
PATHS_HEADER = "python-argument-paths"
UNIQUE_HEADER = "hq-unique"
_OWN_HEADERS = frozenset((HEADER, PATHS_HEADER, UNIQUE_HEADER))
"""They describe one job, and would be wrong for another."""
_REST = "*"
"""Holds the list for a `*args` parameter. No parameter can have this name."""
_POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
_ANYTHING = Signature([Parameter("args", Parameter.VAR_POSITIONAL), Parameter("kwargs", Parameter.VAR_KEYWORD)])


def _finite(text: str) -> float:
    number = float(text)
    if not math.isfinite(number):
        raise ValueError(f"{text} is not a finite float")
    return number


# `_values.type_of` has already failed on a value that contains itself.
_encoder = functools.partial(
    json.JSONEncoder, allow_nan=False, ensure_ascii=False, check_circular=False, separators=(",", ":"), default=_values.to_text
)
_to_json = _encoder().encode
_to_sorted_json = _encoder(sort_keys=True).encode
_from_json = json.JSONDecoder(parse_float=_finite).decode


class _Layout(NamedTuple):
    """How to store the calls that have the same keywords and number of positional arguments."""

    names: Sequence[str]
    """Those of the first positional arguments. The others go under `_REST`."""
    keywords: Sequence[str]
    keeps_positions: bool


class Arguments:
    """Encodes and decodes the arguments of one function. With `skips_first`, the worker supplies the first one.

    A function gets its arguments by name, unless one of its decorators may depend on their positions.
    """

    def __init__(self, task: str, function: Callable[..., Any], *, skips_first: bool = False, uses_annotations: bool = True) -> None:
        self._task = task
        self._function = function
        self._declared = _signature(function, skips_first, follow_wrapped=True)
        self._names = _positional_names(self._declared)
        self._wrapper = _wrapper_signature(function, skips_first)
        self._forwarding = Forwarding.EVERYTHING
        if self._wrapper is not None:
            self._forwarding = forwarding(function)
            own = _positional_names(self._wrapper)
            self._names = own + [name for name in self._names[len(own) :] if name not in own]
        self._has_positional_only = any(each.kind is Parameter.POSITIONAL_ONLY for each in self._declared.parameters.values())
        self._annotated: list[tuple[Parameter, str]] | None = None if uses_annotations else []
        """Read at the first job, when the function's module has defined all of its names."""
        # Binding a signature costs more than the rest of `encode`.
        self._layout = functools.lru_cache(self._find_layout)

    def encode(
        self, args: Sequence[object], kwargs: Mapping[str, object], headers: Headers = None, *, is_sorted: bool = False
    ) -> tuple[bytes, Headers]:
        """Returns the job's value and headers. Raises TypeError if the arguments do not fit the function, or would not arrive as they are.

        With `is_sorted`, the result does not depend on the order of any dict.
        """
        try:
            names, keywords, keeps_positions = self._layout(len(args), *kwargs)
            named = dict(zip(names, args))
            if len(args) > len(names):
                named[_REST] = args[len(names) :]
            for name in keywords:
                named[name] = kwargs[name]
            notes: dict[str, object] = {"positional": len(names)} if keeps_positions else {}
            own: dict[str, Data] = {}
            if not _values.SCALARS.issuperset(map(type, named.values())):
                types = _types(named)
                if uniform := [(place, type_name) for place, type_name in types if type_name != _values.MIXED]:
                    notes["types"] = uniform
                if mixed := {place: named[str(place)] for place, type_name in types if type_name == _values.MIXED}:
                    own[PATHS_HEADER] = _to_json(_values.paths_of(mixed))
            value = (_to_sorted_json if is_sorted else _to_json)(named).encode()
        except (TypeError, ValueError, RecursionError) as error:
            raise TypeError(f"invalid arguments for task {self._task}: {error}") from None
        if notes:
            own[HEADER] = _to_json(notes)
        # A task may pass its own message's headers on.
        headers = headers and _without_notes(headers)
        return value, {**(headers or {}), **own} if own else headers

    def decode(self, value: bytes, headers: Headers) -> Call:
        """Returns the arguments to call with. Raises Reject if the value is neither empty nor a JSON object."""
        named, positional = _read(value, headers)
        if positional is None:
            self._apply_annotations(named)
            return self._by_signature(named)
        leading = {}
        for name in self._names[:positional]:
            if name not in named:
                break
            leading[name] = named.pop(name)
        rest = named.pop(_REST, ())
        # A decorator may shift or replace positional arguments, so annotations apply only to the keywords.
        self._apply_annotations(named)
        if rest or self._forwarding is Forwarding.UNKNOWN:
            return [*leading.values(), *rest], named
        return self._by_signature(leading | named)

    def round_trip(self, args: Sequence[object], kwargs: Mapping[str, object]) -> Call:
        """Returns the arguments as a worker would get them."""
        return self.decode(*self.encode(args, kwargs))

    def _find_layout(self, count: int, *keywords: str) -> _Layout:
        if self._forwarding is Forwarding.EVERYTHING:
            self._declared.bind(*range(count), **dict.fromkeys(keywords))
        if self._wrapper is None:
            names = self._names[:count]
            keeps_positions = False
        else:
            names, keeps_positions = self._name_for_wrapper(self._wrapper, count, keywords)
        if reserved := {_REST, *names}.intersection(keywords):
            raise TypeError(f"the keyword {reserved.pop()!r} is reserved for positional arguments")
        places = {name: place for place, name in enumerate(self._declared.parameters)}
        return _Layout(names, sorted(keywords, key=lambda name: places.get(name, len(places))), keeps_positions)

    def _name_for_wrapper(self, wrapper: Signature, count: int, keywords: Sequence[str]) -> tuple[list[str], bool]:
        """The call need not fit the function, because the wrapper may add or remove arguments."""
        names = self._names[:count]
        if not _fits(self._declared, count, keywords):
            names = _positional_names(wrapper)[:count]
        elif len(names) == count and not _fits(wrapper, count, keywords) and _fits(wrapper, 0, [*names, *keywords]):
            return names, False
        wrapper.bind(*range(count), **dict.fromkeys(keywords))
        return names, count > 0 or self._has_positional_only

    def _by_signature(self, named: dict[str, Any]) -> Call:
        rest = named.pop(_REST, [])
        if not rest and not self._has_positional_only:
            return [], named
        args = []
        for name, parameter in self._declared.parameters.items():
            if parameter.kind is Parameter.POSITIONAL_ONLY or (rest and parameter.kind is Parameter.POSITIONAL_OR_KEYWORD):
                if name not in named and parameter.default is Parameter.empty:
                    raise TypeError(f"missing a required argument: {name!r}")
                args.append(named.pop(name, parameter.default))
        return [*args, *rest], named

    def _apply_annotations(self, named: dict[str, Any]) -> None:
        parameters = self._declared.parameters
        if self._annotated is None:
            self._annotated = [(each, found) for each in parameters.values() if (found := _annotations.type_of(self._function, each))]
        for parameter, type_name in self._annotated:
            if parameter.kind is Parameter.VAR_KEYWORD:
                names = named.keys() - {_REST, *parameters}
            else:
                names = named.keys() & {_REST if parameter.kind is Parameter.VAR_POSITIONAL else parameter.name}
            for name in names:
                # Python does not enforce annotations, so any other string arrives as it was enqueued.
                with contextlib.suppress(ValueError, ArithmeticError):
                    named[name] = _values.restore(named[name], type_name)


def recorded(value: bytes, headers: Headers) -> tuple[dict[str, Any], Headers]:
    """Returns an encoded job's arguments by name, and the headers that the application gave."""
    named, _ = _read(value, headers)
    return named, headers and _without_notes(headers)


def sorted_value(value: bytes) -> bytes:
    """Returns an encoded job's value with the members of each object sorted by name."""
    has_second_member = b',"' in value
    return _to_sorted_json(_from_json(value.decode())).encode() if has_second_member else value


def _without_notes(headers: Mapping[str, Data]) -> Headers:
    if _OWN_HEADERS.isdisjoint(headers):
        return headers
    return {name: value for name, value in headers.items() if name not in _OWN_HEADERS} or None


def _types(named: dict[str, Any]) -> list[tuple[str | int, str | None]]:
    types: list[tuple[str | int, str | None]] = [(name, _values.type_of(named[name])) for name in sorted(named) if name != _REST]
    rest = [_values.type_of(each) for each in named.get(_REST, ())]
    if _values.MIXED in rest:
        rest = [_values.MIXED]
    # One entry keeps the header small, however many values of one type there are.
    types += [(_REST, rest[0])] if len(set(rest)) == 1 else enumerate(rest)
    return [(place, type_name) for place, type_name in types if type_name]


def _read(value: bytes, headers: Headers) -> tuple[dict[str, Any], int | None]:
    """Returns the arguments by name, and the header's `positional`."""
    try:
        named = _from_json(value.decode().removeprefix("\N{BYTE ORDER MARK}")) if value else {}
    except (ValueError, RecursionError) as error:
        raise Reject(f"the value is not a JSON object: {error}") from None
    if not isinstance(named, dict):
        raise Reject("the value is not a JSON object")
    if _REST in named and not isinstance(named[_REST], list):
        raise Reject(f"the argument {_REST!r} is not a list")
    if headers and PATHS_HEADER in headers:
        try:
            _values.restore_paths(named, json.loads(headers[PATHS_HEADER]))
        except (ArithmeticError, LookupError, RecursionError, TypeError, ValueError) as error:
            raise Reject(f"the header {PATHS_HEADER} does not fit the value: {error!r}") from None
    if not headers or HEADER not in headers:
        return named, None
    try:
        notes = json.loads(headers[HEADER])
        for place, type_name in notes.get("types", ()):
            holder = named[_REST] if isinstance(place, int) else named
            holder[place] = _values.restore(holder[place], type_name)
        return named, int(notes["positional"]) if "positional" in notes else None
    except (ArithmeticError, AttributeError, LookupError, RecursionError, TypeError, ValueError) as error:
        raise Reject(f"the header {HEADER} does not fit the value: {error!r}") from None


def _signature(function: Callable[..., Any], skips_first: bool, *, follow_wrapped: bool) -> Signature:
    signature = _annotations.signature(function, follow_wrapped=follow_wrapped)
    if skips_first and _positional_names(signature):
        return signature.replace(parameters=list(signature.parameters.values())[1:])
    return signature


def _wrapper_signature(function: Callable[..., Any], skips_first: bool) -> Signature | None:
    """Returns what the outermost decorator accepts, if there is one."""
    if not hasattr(function, "__wrapped__"):
        return None
    try:
        return _signature(function, skips_first, follow_wrapped=False)
    except ValueError:
        # A wrapper that is written in C may have no signature.
        return _ANYTHING


def _positional_names(signature: Signature) -> list[str]:
    return [name for name, parameter in signature.parameters.items() if parameter.kind in _POSITIONAL]


def _fits(signature: Signature, count: int, keywords: Sequence[str]) -> bool:
    try:
        signature.bind(*range(count), **dict.fromkeys(keywords))
    except TypeError:
        return False
    return True
