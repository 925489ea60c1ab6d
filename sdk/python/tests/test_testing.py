import socket
import sys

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
