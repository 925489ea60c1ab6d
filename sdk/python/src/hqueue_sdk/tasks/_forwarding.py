"""Finds out whether a task's decorators depend on the positions of its arguments.

Two decorators with the signature `(*args, **kwargs)` can need opposite things: one reads `args[0]`, and the other reads
`kwargs["tenant"]`. Only their code tells them apart, so `forwarding` looks for the call `function(*args, **kwargs)` in their bytecode.
Whatever it does not recognise, such as the instructions of a future Python, gives `UNKNOWN`.
"""

import contextlib
import dis
import enum
import inspect
import itertools
import re
from collections.abc import Callable, Iterator
from types import CodeType, FunctionType
from typing import Any, NamedTuple


class Forwarding(enum.IntEnum):
    """What decorators pass on unchanged. A chain has the lowest value of its members."""

    UNKNOWN = 0
    """They may read, add or move positional arguments, so they need the call as it was made."""
    POSITIONS = 1
    """They leave positional arguments alone, so those can be passed by name. They may read or change keywords."""
    EVERYTHING = 2
    """They leave all arguments alone, so a call has to fit the function itself."""


class _Step(NamedTuple):
    """An instruction, in a form that is the same for all versions of Python."""

    operation: str
    stack_effect: int
    variable: str | None = None


_NULL = _Step("PUSH_NULL", 1)
_BRANCH = _Step("branch", 0)
_MERGE = _Step("DICT_MERGE", -1)


def forwarding(function: Callable[..., Any]) -> Forwarding:
    """Follows the chain of decorators that `functools.wraps` has recorded."""
    wrapper: Any = getattr(function, "__func__", function)
    innermost = inspect.unwrap(wrapper)
    declared = _positional_names(innermost.__code__) if isinstance(innermost, FunctionType) else ()
    result = Forwarding.EVERYTHING
    while wrapper is not innermost:
        # A proxy can pass `isinstance`, and show the code of the function behind it.
        if type(wrapper) is not FunctionType or hasattr(wrapper, "__signature__"):
            return Forwarding.UNKNOWN
        code = wrapper.__code__
        if code.co_posonlyargcount or _positional_names(code) != declared[: code.co_argcount]:
            return Forwarding.UNKNOWN
        if not code.co_flags & inspect.CO_VARARGS:
            # This wrapper cannot tell a name from a position, so neither can those below it.
            return min(result, Forwarding.POSITIONS)
        result = min(result, _of_wrapper(wrapper))
        wrapper = vars(wrapper)["__wrapped__"]
    return result


def _of_wrapper(wrapper: FunctionType) -> Forwarding:
    """Checks that every use of `*args` is in a call of the wrapped function that also passes `**kwargs`."""
    code = wrapper.__code__
    named, args, kwargs = inspect.getargs(code)
    if args is None or kwargs is None:
        return Forwarding.UNKNOWN
    opening = [_load(args)]
    if leading := _positional_names(code):
        building = [_Step("BUILD_LIST", 1 - len(leading)), _load(args), _Step("LIST_EXTEND", -1), _Step("LIST_TO_TUPLE", 0)]
        opening = [*map(_load, leading), *building]
    steps = list(_steps(code))
    callees = [_load(name) for name in _names_of_wrapped(wrapper)]
    calls = []
    for after, step in enumerate(steps, start=1):
        if step in callees:
            # Since Python 3.13, the empty place for `self` follows the function.
            rest = steps[after + 1 :] if steps[after] == _NULL else steps[after:]
            if rest[: len(opening)] == opening:
                calls.append(_keyword_steps(rest[len(opening) :]))
    variables = [step.variable for step in steps]
    if not calls or variables.count(args) != len(calls) or not all(_load(kwargs) in call for call in calls):
        return Forwarding.UNKNOWN
    adds_nothing = all(set(call) <= {_Step("BUILD_MAP", 1), _load(kwargs), _MERGE} for call in calls)
    if adds_nothing and not named and variables.count(kwargs) == len(calls):
        return Forwarding.EVERYTHING
    return Forwarding.POSITIONS


def _keyword_steps(steps: list[_Step]) -> list[_Step]:
    """Returns the steps that build a call's keywords, or none if something other than the call takes the tuple from the stack.

    Of the variables, it keeps only those that are unpacked with `**`.
    """
    kept = []
    height = 0
    for step, following in itertools.pairwise(steps):
        height += step.stack_effect
        if height < 1 or step == _BRANCH:
            break
        is_last = height == 1 and following.operation == "CALL_FUNCTION_EX"
        is_unpacked = is_last or (height == 2 and following == _MERGE)
        kept.append(step if is_unpacked else step._replace(variable=None))
        if is_last:
            return kept
    return []


def _steps(code: CodeType) -> Iterator[_Step]:
    for instruction in dis.get_instructions(code):
        if instruction.is_jump_target or instruction.opcode in (*dis.hasjrel, *dis.hasjabs):
            yield _BRANCH
        if instruction.opcode in (*dis.haslocal, *dis.hasfree):
            # Since Python 3.13, one instruction can handle two variables, as in STORE_FAST_LOAD_FAST.
            names = instruction.argval if isinstance(instruction.argval, tuple) else (instruction.argval,)
            verbs = iter(re.findall(r"([A-Z]+)_(?:FAST|DEREF)", instruction.opname))
            for name in names:
                yield _load(name) if next(verbs, None) == "LOAD" else _Step("use", -1, name)
        elif instruction.argrepr == "INTRINSIC_LIST_TO_TUPLE":
            yield _Step("LIST_TO_TUPLE", 0)
        elif instruction.opname not in ("EXTENDED_ARG", "NOP"):
            yield _Step(instruction.opname, dis.stack_effect(instruction.opcode, instruction.arg))


def _load(variable: str) -> _Step:
    return _Step("load", 1, variable)


def _positional_names(code: CodeType) -> tuple[str, ...]:
    return code.co_varnames[: code.co_argcount]


def _names_of_wrapped(wrapper: FunctionType) -> Iterator[str]:
    for name, cell in zip(wrapper.__code__.co_freevars, wrapper.__closure__ or (), strict=True):
        # The cell of a variable that has no value yet raises ValueError.
        with contextlib.suppress(ValueError):
            if cell.cell_contents is vars(wrapper)["__wrapped__"]:
                yield name
