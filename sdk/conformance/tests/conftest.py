import contextlib

import pytest

pytest.register_assert_rewrite("support")

from support import ADAPTERS, Adapter, Broker


def pytest_addoption(parser):
    parser.addoption("--language", action="append", choices=list(ADAPTERS))


def pytest_generate_tests(metafunc):
    metafunc.parametrize("language", metafunc.config.getoption("language") or list(ADAPTERS))


@pytest.fixture
def own():
    """Closes its argument after the test."""
    with contextlib.ExitStack() as stack:
        yield lambda thing: stack.enter_context(contextlib.closing(thing))


@pytest.fixture
def broker(own):
    return own(Broker())


@pytest.fixture
def start(language, own):
    """Starts an adapter for the brokers at a URL."""
    return lambda url, *arguments, **environment: own(Adapter(language, arguments, {"HQUEUE_CONNECT": url, **environment}))


@pytest.fixture(params=["listen", "listen-batch"])
def listen(request):
    return request.param
