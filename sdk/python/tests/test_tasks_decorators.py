"""Which decorators get a job's arguments by name. This depends on the interpreter's bytecode."""

import contextlib
import functools
from uuid import UUID

import pytest

from hqueue_sdk.tasks import Tasks
from hqueue_sdk.tasks._arguments import HEADER, Arguments
from hqueue_sdk.tasks._forwarding import Forwarding, forwarding

ID = UUID(int=7)
CALL = "function(*args, **kwargs)"


def purge(tenant="public", days=1):
    return tenant, days


def decorated(body, function=purge, parameters="*args, **kwargs"):
    keyword = "async def" if "await" in body else "def"
    lines = body.replace("\n", "\n  ")
    names = {}
    exec(f"def decorate(function, other):\n {keyword} wrapper({parameters}):\n  {lines}\n return wrapper", names)  # noqa: S102
    return functools.wraps(function)(names["decorate"](function, dict))


def spying(function):
    return decorated(f"{CALL}\nreturn kwargs", function)


@pytest.mark.parametrize(
    "body",
    [
        f"return {CALL}",
        f"return await {CALL}",
        f"with other():\n return {CALL}",
        f"for _ in range(3):\n try:\n  return {CALL}\n except OSError:\n  pass\nreturn {CALL}",
        f"try:\n other()\nfinally:\n {CALL}",
        "".join(f"v{n} = {n}\n" for n in range(300)) + CALL,
    ],
    ids=lambda body: body[:30],
)
def test_a_wrapper_that_touches_nothing(body):
    assert forwarding(decorated(body)) is Forwarding.EVERYTHING


@pytest.mark.parametrize(
    ("parameters", "body"),
    [
        ("*args, **kwargs", f"other(kwargs.get('tenant'))\n{CALL}"),
        ("*args, **kwargs", f"kwargs['days'] = 3\n{CALL}"),
        ("*args, **kwargs", "function(*args, days=other(), **kwargs)"),
        ("*args, **kwargs", "days = 3\nfunction(*args, **kwargs, days=days)"),
        ("*args, **kwargs", "more = {}\nfunction(*args, **more, **kwargs)"),
        ("*args, verbose=False, **kwargs", CALL),
        ("tenant, *args, **kwargs", "function(tenant, *args, **kwargs)"),
        ("tenant, days, *args, **kwargs", "function(tenant, days, *args, **kwargs)"),
        ("**kwargs", "function(**kwargs)"),
        ("tenant, days=1", "function(tenant, days)"),
    ],
)
def test_a_wrapper_that_leaves_positions_alone(parameters, body):
    assert forwarding(decorated(body, parameters=parameters)) is Forwarding.POSITIONS


@pytest.mark.parametrize(
    ("parameters", "body"),
    [
        ("*args, **kwargs", f"other(args[0])\n{CALL}"),
        ("*args, **kwargs", f"one = 1; two = args\n{CALL}"),
        ("*args, **kwargs", f"args = (1,)\n{CALL}"),
        ("*args, **kwargs", f"other(lambda: args)\n{CALL}"),
        ("*args, **kwargs", f"other(*args, **kwargs)\n{CALL}"),
        ("*args, **kwargs", "function(1, *args, **kwargs)"),
        ("*args, **kwargs", "function(*args, 1, **kwargs)"),
        ("*args, **kwargs", "function(*args[1:], **kwargs)"),
        ("*args, **kwargs", "function(args, **kwargs)"),
        ("*args, **kwargs", "function(args, kwargs)"),
        ("*args, **kwargs", "function(*args)"),
        ("*args, **kwargs", "function(*args, days=kwargs)"),
        ("*args, **kwargs", "function(*args, days=other(**kwargs))"),
        ("*args, **kwargs", "function(*args, **other(**kwargs))"),
        ("*args, **kwargs", "other(function, *args, **kwargs)"),
        ("*args, **kwargs", "other(function, args, kwargs)"),
        ("*args, **kwargs", "(other if kwargs else function)(*args, **kwargs)"),
        ("*args", "function(*args)"),
        ("tenant, *args, **kwargs", CALL),
        ("tenant_id, *args, **kwargs", "function(tenant_id, *args, **kwargs)"),
        ("tenant, /", "function(tenant)"),
    ],
)
def test_a_wrapper_that_may_need_positions_decides_for_its_chain(parameters, body):
    wrapper = decorated(body, decorated(CALL), parameters)
    assert forwarding(wrapper) is forwarding(decorated(CALL, wrapper)) is Forwarding.UNKNOWN


def test_a_decorator_finds_its_argument_by_name():
    assert Tasks("q").task(spying(decorated(CALL))).call("acme", days=2) == {"tenant": "acme", "days": 2}


def test_arguments_that_have_no_keyword_stay_positional():
    assert Tasks("q").task(spying(lambda a, /, b: None)).call(1, 2) == {"b": 2}
    assert Tasks("q").task(spying(lambda a, *rest: None)).call(1, 2) == {}


def test_a_context_manager_keeps_the_check_of_the_arguments():
    @contextlib.contextmanager
    def atomic():
        yield

    with pytest.raises(TypeError, match="invalid arguments.*tenent"):
        Tasks("q").task(atomic()(purge)).job(tenent="acme")


def test_a_decorator_may_supply_a_required_keyword():
    wrapper = decorated("return function(*args, session='s', **kwargs)", lambda order, session: (order, session))
    assert Tasks("q").task(wrapper).call(1) == (1, "s")


def test_names_change_neither_the_stored_job_nor_its_text():
    def ship(order: UUID):
        pass

    arguments = Arguments("t", spying(ship))
    assert arguments.encode(["a"], {}) == (b'{"order":"a"}', {HEADER: '{"positional":1}'})
    assert arguments.round_trip([str(ID)], {}) == ([], {"order": str(ID)})
    assert arguments.round_trip([ID], {}) == ([], {"order": ID})


@pytest.mark.parametrize(("args", "kwargs"), [(["acme"], {}), ([], {"tenant": "acme"}), (["acme"], {"days": 2}), (["acme", 2], {})])
def test_decorators_that_disagree_see_what_they_would_in_an_ordinary_call(caplog, args, kwargs):
    function = decorated(f"return kwargs.get('tenant', 'public'), {CALL}", decorated(f"return args, kwargs, {CALL}"))
    assert Tasks("q").task(function).call(*args, **kwargs) == function(*args, **kwargs)
    assert not caplog.messages


def test_a_call_that_fills_star_args_arrives_as_an_ordinary_call(caplog):
    function = decorated(f"return kwargs.get('tenant', 'public'), {CALL}", lambda tenant, *rest: (tenant, rest))
    assert Tasks("q").task(function).call("acme", 1) == function("acme", 1)
    assert not caplog.messages


def test_a_job_that_was_stored_by_name_reaches_any_decorator_by_name():
    arguments = Arguments("t", decorated("return args, kwargs"))
    assert arguments.decode(b'{"tenant":"acme"}', None) == ([], {"tenant": "acme"})


@pytest.mark.parametrize("option", ["convert_strings", "arguments_by_name"])
def test_an_unknown_option_is_refused(option):
    with pytest.raises(TypeError, match=option):
        Tasks("q", **{option: False})
