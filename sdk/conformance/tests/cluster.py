"""The ZooKeeper server that all tests share, and queues that are spread over several brokers."""

import contextlib
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from support import Broker, wait

CLASS_PATH = "/usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar"


@contextlib.contextmanager
def run_zookeeper() -> Iterator[int]:
    """Yields the server's port once it is serving."""
    with socket.socket() as reservation, tempfile.TemporaryDirectory(prefix="hqueue-") as directory:
        # A bound socket that does not listen keeps the kernel from giving the port to another process.
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind(("127.0.0.1", 0))
        port = reservation.getsockname()[1]
        config, log = Path(directory, "zoo.cfg"), Path(directory, "log")
        settings = f"dataDir={directory}\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n"
        config.write_text(settings + "tickTime=500\nforceSync=no\nmaxClientCnxns=0\n")
        java = ["java", "-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", CLASS_PATH]
        with log.open("w") as output:
            server = subprocess.Popen([*java, "org.apache.zookeeper.server.ZooKeeperServerMain", config], stdout=output, stderr=output)

        def is_serving() -> bool:
            assert server.poll() is None, log.read_text()
            try:
                with socket.create_connection(("127.0.0.1", port), 0.5) as connection:
                    connection.sendall(b"srvr")
                    return b"Mode:" in connection.makefile("rb").read()
            except OSError:
                return False

        try:
            wait("ZooKeeper", is_serving)
            yield port
        finally:
            server.kill()
            server.wait()


def share_queue(*brokers: Broker, partitions: int = 6) -> list[str]:
    """Creates `q`, and returns the owners of its partitions."""

    def knows_all(broker: Broker) -> bool:
        return sum(each["state"] == "online" for each in broker.rows("status")[0]["brokers"]) == len(brokers)

    wait("all brokers", lambda: all(map(knows_all, brokers)))
    brokers[0].create_queue("q", partitions)
    owners = [line.split()[-1] for line in brokers[0].run("locations", "q").splitlines()][-partitions:]
    assert set(owners) == {broker.address for broker in brokers}
    return owners
