"""The wheels work outside the checkout, with no compiler on the path."""

import sys

import pytest
from project import Project


@pytest.fixture(scope="module")
def python(packages, tmp_path_factory):
    project = Project(tmp_path_factory.mktemp("python"), [])
    project.run(sys.executable, "-m", "venv", "env")
    project.run("env/bin/pip", "install", *packages.glob("*.whl"))
    return project


def test_the_wheels_run_the_task_example(python):
    python.save_example("README.md", "billing.py")
    python.bill_three_orders("env/bin/hqueue", "env/bin/python", "billing.py")


def test_the_python_test_broker_finds_the_wheel(python):
    assert "127.0.0.1:" in python.run("env/bin/python", "-c", "from hqueue_sdk.testing import Broker\nwith Broker() as b: print(b.url)")
