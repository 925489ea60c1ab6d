"""The wheels work outside the checkout, with no compiler on the path."""

import sys

import pytest
from licenses import LICENSE, assert_licenses_of_the_binary
from project import Project


@pytest.fixture(scope="module")
def python(packages, tmp_path_factory):
    project = Project(tmp_path_factory.mktemp("python"), [])
    project.run(sys.executable, "-m", "venv", "env")
    # Where `thrift` has no wheel, pip installs it from source. Its cache could hold a wheel that it once built with a compiler.
    project.run("env/bin/pip", "install", "--no-cache-dir", *packages.glob("*.whl"))
    return project


def test_the_wheels_run_the_task_example(python):
    python.save_example("README.md", "billing.py")
    python.bill_three_orders("env/bin/hqueue", "env/bin/python", "billing.py")


def test_the_python_test_broker_finds_the_wheel(python):
    assert "127.0.0.1:" in python.run("env/bin/python", "-c", "from hqueue_sdk.testing import Broker\nwith Broker() as b: print(b.url)")


def test_the_wheels_install_their_licences(python: Project) -> None:
    [server] = python.directory.glob("env/lib/*/site-packages/hqueue_server-*.dist-info/licenses")
    assert_licenses_of_the_binary(lambda name: (server / name).read_text())
    [sdk] = python.directory.glob("env/lib/*/site-packages/hqueue_sdk-*.dist-info/licenses")
    assert (sdk / "LICENSE").read_text() == LICENSE
