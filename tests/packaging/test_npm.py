"""The npm packages work outside the checkout, with no compiler on the path."""

import json
import os
import shutil
import signal

import pytest
from containers import PATIENCE
from licenses import LICENSE, assert_licenses_of_the_binary
from project import Project


@pytest.fixture(scope="module")
def node(packages, tmp_path_factory):
    project = Project(tmp_path_factory.mktemp("node"), ["node", "npm", "sh"])
    project.run("npm", "init", "--yes")
    project.run("npm", "install", "--no-audit", "--ignore-scripts", *packages.glob("*.tgz"))
    return project


LAUNCHER = "node_modules/.bin/hqueue"


def test_the_npm_packages_run_the_task_example(node):
    node.save_example("docs/install.md", "billing.mjs")
    node.bill_three_orders(LAUNCHER, "node", "billing.mjs")


def test_the_typescript_test_broker_finds_the_npm_package(node):
    program = 'require("hqueue-sdk/testing").Broker.start().then((broker) => { console.log(broker.url); return broker.close(); })'
    assert "127.0.0.1:" in node.run("node", "--eval", program)


def test_the_lock_file_installs_again(node):
    node.run("npm", "ci", "--no-audit")
    assert node.run(LAUNCHER, "--version").startswith("hqueue ")


def test_the_launcher_passes_on_arguments_input_and_the_exit_code(node):
    assert "'two $words'" in node.run(LAUNCHER, "two $words", code=2)
    assert "a typed line" in node.run(LAUNCHER, "demo", stdin="a typed line\n")


@pytest.mark.parametrize("send", [os.kill, os.killpg])
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_to_the_launcher_stops_the_broker_gracefully(node, send, number):
    with node.broker(LAUNCHER) as process:
        send(process.pid, number)
        assert process.wait(PATIENCE) == 0


def test_killing_the_launcher_leaves_no_broker(node):
    with node.broker(LAUNCHER) as process:
        process.kill()
        process.wait()
        with pytest.raises(ProcessLookupError):
            os.killpg(process.pid, 0)


def test_the_launcher_names_a_missing_package(node, tmp_path):
    shutil.copytree(node.directory / "node_modules/hqueue-server", tmp_path / "alone")
    assert "install the file hqueue-server-linux-" in node.run(tmp_path / "alone/hqueue.bin", code=1)


def test_no_package_builds_anything_when_it_is_installed(node: Project) -> None:
    installed = json.loads((node.directory / "package-lock.json").read_text())["packages"]
    assert "node_modules/hqueue-sdk" in installed
    assert [name for name, package in installed.items() if package.get("hasInstallScript")] == []


def test_the_npm_packages_install_their_licences(node: Project) -> None:
    [binary] = node.directory.glob("node_modules/hqueue-server-linux-*")
    assert_licenses_of_the_binary(lambda name: (binary / name).read_text())
    for name in ("hqueue-server", "hqueue-sdk"):
        assert (node.directory / "node_modules" / name / "LICENSE").read_text() == LICENSE
