import contextlib
import os
import uuid
from pathlib import Path

import pytest

pytest.register_assert_rewrite("application", "cluster", "service", "support")

from application import Application, Launch
from cluster import run_zookeeper
from parts import needs, select
from proxy import Proxy
from service import Serve, Service
from support import ADAPTERS, Adapter, Broker, Join, Own


def pytest_addoption(parser):
    parser.addoption("--language", action="append", choices=list(ADAPTERS))


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "needs(*parts): the test needs these optional parts of the protocol")
    config.addinivalue_line("markers", "once: the test is about the broker, so one SDK is enough")


def pytest_sessionstart(session: pytest.Session) -> None:
    """Starts one ZooKeeper server. The worker processes start later, and inherit its address."""
    if not hasattr(session.config, "workerinput"):
        stack = contextlib.ExitStack()
        session.config.add_cleanup(stack.close)
        os.environ["CONFORMANCE_ZOOKEEPER"] = f"127.0.0.1:{stack.enter_context(run_zookeeper())}"


def pytest_generate_tests(metafunc):
    if "language" in metafunc.fixturenames:
        languages = metafunc.config.getoption("language") or list(ADAPTERS)
        metafunc.parametrize("language", languages[:1] if metafunc.definition.get_closest_marker("once") else languages)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    select(items)


@pytest.fixture
def own():
    """Closes its argument after the test."""
    with contextlib.ExitStack() as stack:
        yield lambda thing: stack.enter_context(contextlib.closing(thing))


@pytest.fixture
def broker(own):
    return own(Broker())


@pytest.fixture
def proxy(broker: Broker, own: Own) -> Proxy:
    """A proxy that hides the broker's address, so that no client goes around it."""
    created = own(Proxy(broker.address))
    created.in_replies[broker.address] = created.address
    return created


@pytest.fixture
def start(language, own):
    """Starts an adapter for the brokers at a URL."""
    return lambda url, *arguments, **environment: own(Adapter(language, arguments, {"HQUEUE_CONNECT": url, **environment}))


@pytest.fixture
def launch(language: str, own: Own) -> Launch:
    """Like `start`, for the `calls` command."""
    return lambda url, *arguments, **environment: own(Application(language, arguments, {"HQUEUE_CONNECT": url, **environment}))


@pytest.fixture
def serve(language: str, own: Own, tmp_path: Path) -> Serve:
    """Like `start`, for the `tasks` command. The gates are in `tmp_path`."""
    return lambda url, *tasks, **environment: own(Service(language, tasks, {"HQUEUE_CONNECT": url, "GATES": tmp_path, **environment}))


@pytest.fixture
def join(own: Own) -> Join:
    """Starts a broker of this test's cluster."""
    root = f"{os.environ['CONFORMANCE_ZOOKEEPER']}/{uuid.uuid4().hex}"
    return lambda: own(Broker("broker", "--zookeeper", root, "--session-timeout", "7s"))


@pytest.fixture(params=["listen", pytest.param("listen-batch", marks=needs("batch-listeners"))])
def listen(request):
    return request.param
