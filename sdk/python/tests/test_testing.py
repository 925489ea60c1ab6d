import os
import socket
import sys
import sysconfig

import pytest

from hqueue_sdk.testing import Broker


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux lets the broker share a bound port")
def test_a_killed_broker_keeps_its_port_and_refuses_connections():
    with Broker() as broker:
        address = ("127.0.0.1", int(broker.address.rpartition(":")[2]))
        broker.kill()
        with socket.socket() as other, pytest.raises(OSError):
            other.bind(address)
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(address)
        broker.start()
        socket.create_connection(address).close()


@pytest.fixture
def binary(monkeypatch, tmp_path):
    """Returns the broker's path, after replacing the PATH and the scripts directory with empty directories."""
    path = os.environ["HQUEUE_BIN"]
    (tmp_path / "path").mkdir()
    (tmp_path / "scripts").mkdir()
    monkeypatch.delenv("HQUEUE_BIN")
    monkeypatch.setenv("PATH", str(tmp_path / "path"))
    monkeypatch.setattr(sysconfig, "get_path", lambda name: str(tmp_path / name))
    return path


def test_the_binary_is_found_in_an_environment_that_is_not_activated(binary, tmp_path):
    (tmp_path / "scripts/hqueue").symlink_to(binary)
    with Broker() as broker:
        broker.create_queue("q")


def test_hqueue_bin_and_then_the_path_have_priority(binary, tmp_path, monkeypatch):
    (tmp_path / "scripts/hqueue").symlink_to(binary)
    (tmp_path / "path/hqueue").symlink_to(binary)
    with Broker() as broker:
        assert broker.process.args[0] == str(tmp_path / "path/hqueue")
    monkeypatch.setenv("HQUEUE_BIN", binary)
    with Broker() as broker:
        assert broker.process.args[0] == binary
    monkeypatch.setenv("HQUEUE_BIN", "missing")
    with pytest.raises(FileNotFoundError, match=r"HQUEUE_BIN=missing.*docs/install\.md"):
        Broker()


def test_a_missing_binary_is_reported_with_how_to_install_it(binary):
    with pytest.raises(FileNotFoundError, match=r"scripts.*docs/install\.md"):
        Broker()
